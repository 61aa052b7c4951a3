package keyring

import (
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// ErrOpen is the answer of a cluster without a ring.
var ErrOpen = errors.New("this cluster is open and has no keys: `capstan auth enable` starts securing it")

// Edit is one change of the ring. One field besides Now and Many is set.
type Edit struct {
	_msgpack struct{} `msgpack:",as_array"`
	Now      int64    // the proposer's clock, in Unix microseconds
	Init     *Record
	AddKey   *Key // without its id and time
	AddToken *Token
	Revoke   string // name of a key or token
	Require  bool

	Depart  *Departure `wire:"optional,3"`
	Begin   *NextCA    `wire:"optional,3"` // without its pending keys
	Renewed wire.KeyID `wire:"optional,3"` // the key's file has the next CA
	Finish  *Finish    `wire:"optional,3"`
	Fetched wire.KeyID `wire:"optional,3"` // the shared key is no longer unused

	// Many goes with AddKey beyond FewKeys. It keeps the edit from monitors that would refuse it.
	Many bool `wire:"optional,6"`
}

// String describes the edit without its secrets.
func (e *Edit) String() string {
	switch {
	case e.Init != nil:
		return "create the cluster's CA"
	case e.AddKey != nil:
		return fmt.Sprintf("add key %q", e.AddKey.Identity.Name)
	case e.AddToken != nil:
		return "add " + e.AddToken.Name()
	case e.Require:
		return "require keys"
	case e.Depart != nil:
		return "record the departure of " + e.Depart.Host
	case e.Begin != nil:
		return "begin to replace the CA"
	case e.Renewed != 0:
		return fmt.Sprintf("key %d has the new CA", e.Renewed)
	case e.Fetched != 0:
		return fmt.Sprintf("key %d is in use", e.Fetched)
	case e.Finish != nil:
		return "retire the old CA"
	}
	return fmt.Sprintf("revoke %q", e.Revoke)
}

// Apply returns the ring after e. r is nil in an open cluster.
func (r *Ring) Apply(e *Edit) (*Ring, error) {
	switch {
	case e.Init != nil && r != nil:
		return r, errors.New("the cluster already has a CA")
	case e.Init != nil:
		return e.Init.Ring(), nil
	case r == nil:
		return nil, ErrOpen
	case e.Renewed != 0:
		return r.renewed(e.Renewed), nil
	}
	next := *r
	next.Epoch = max(r.Epoch+1, uint64(max(e.Now, 0)))
	next.Tokens = slices.DeleteFunc(slices.Clone(r.Tokens), func(t Token) bool { return t.Expires <= e.Now })
	var err error
	switch {
	case e.AddKey != nil:
		err = next.addKey(*e.AddKey, e.Now, e.Many)
	case e.AddToken != nil:
		err = next.addToken(*e.AddToken)
	case e.Require:
		next.Required = true
	case e.Depart != nil:
		next.depart(*e.Depart)
	case e.Begin != nil:
		next.begin(*e.Begin)
	case e.Fetched != 0:
		next.fetched(e.Fetched)
	case e.Finish != nil:
		err = next.finish(*e.Finish)
	default:
		err = next.revoke(e.Revoke)
	}
	if err != nil {
		return r, err
	}
	return &next, nil
}

func (r *Ring) addKey(k Key, now int64, many bool) error {
	if err := Check(k.Identity); err != nil {
		return err
	}
	if old, ok := r.ByPublic(k.Public); ok {
		k.Identity.Key = old.Identity.Key
		if k.Identity != old.Identity {
			return fmt.Errorf("the public key belongs to key %q", old.Identity.Name)
		}
		return nil // the request was sent again
	}
	if _, ok := r.ByName(k.Identity.Name); ok {
		return fmt.Errorf("key %q exists: choose another name, or revoke it first", k.Identity.Name)
	}
	if r.Len() >= MaxKeys || r.Len() >= FewKeys && !many {
		return fmt.Errorf("the cluster has %d keys, which is the limit: revoke some", r.Len())
	}
	k.Identity.Key, k.Created = wire.KeyID(r.Epoch), now
	r.keys.put(k)
	return nil
}

func (r *Ring) addToken(t Token) error {
	if slices.ContainsFunc(r.Tokens, func(old Token) bool { return old.Hash == t.Hash }) {
		return nil // the request was sent again
	}
	if len(r.Tokens) >= MaxTokens {
		return fmt.Errorf("the cluster has %d join tokens, which is the limit: revoke some", MaxTokens)
	}
	r.Tokens = append(r.Tokens, t)
	return nil
}

func (r *Ring) revoke(name string) error {
	before := r.Len() + len(r.Tokens)
	if k, found := r.ByName(name); found {
		r.keys.remove(k.Identity.Key)
	}
	r.Tokens = slices.DeleteFunc(r.Tokens, func(t Token) bool { return t.Name() == name })
	if r.Len()+len(r.Tokens) == before {
		return fmt.Errorf("there is no key or token %.150q: `capstan auth ls` lists them", name)
	}
	return nil
}
