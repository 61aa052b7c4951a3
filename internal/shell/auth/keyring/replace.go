package keyring

import (
	"cmp"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// NextCA is the CA that replaces the ring's. Both are trusted until the replacement is finished.
type NextCA struct {
	_msgpack struct{} `msgpack:",as_array"`
	// Generation orders the CAs of a cluster. It is at most the epoch that added the CA, and above
	// all earlier epochs.
	Generation uint64
	Cert       []byte       // DER
	Key        []byte       // Ed25519 seed
	Pending    []wire.KeyID // ascending: the keys whose files do not have this CA yet
}

// Finish ends the trust in the old CA.
type Finish struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Generation uint64   // of the NextCA
	Shared     []Pair   // the old CA's monitors knew the private halves of the shared keys
}

// Pair is the new key pair of a shared key.
type Pair struct {
	_msgpack struct{} `msgpack:",as_array"`
	Key      wire.KeyID
	Public   []byte
	Private  []byte
}

// Newest is the generation of the newest CA whose key the monitors hold.
func (r *Ring) Newest() uint64 {
	if r.Next != nil {
		return r.Next.Generation
	}
	return r.Generation
}

// NewestCert is the certificate of that CA.
func (r *Ring) NewestCert() []byte {
	if r.Next != nil {
		return r.Next.Cert
	}
	return r.CACert
}

// ByID finds a key.
func (r *Ring) ByID(id wire.KeyID) (Key, bool) {
	if i, found := r.index(id); found {
		return r.Keys[i], true
	}
	return Key{}, false
}

func (r *Ring) index(id wire.KeyID) (int, bool) {
	return slices.BinarySearchFunc(r.Keys, id, func(k Key, id wire.KeyID) int { return cmp.Compare(k.Identity.Key, id) })
}

// Pending reports whether a replacement of the CA waits for the file of a key.
func (r *Ring) Pending(id wire.KeyID) bool {
	if r.Next == nil {
		return false
	}
	_, found := slices.BinarySearch(r.Next.Pending, id)
	return found
}

// begin keeps a replacement that is under way. The new epoch then makes all processes try again.
func (r *Ring) begin(next NextCA) {
	if r.Next != nil {
		return
	}
	next.Pending = nil
	for i := range r.Keys {
		if k := &r.Keys[i]; !k.Unused {
			next.Pending = append(next.Pending, k.Identity.Key)
		}
	}
	r.Next, r.Epoch = &next, max(r.Epoch, next.Generation)
}

// renewed keeps the epoch. Otherwise every key would cause a new key map for every process.
func (r *Ring) renewed(id wire.KeyID) *Ring {
	if !r.Pending(id) {
		return r
	}
	ring, next := *r, *r.Next
	next.Pending = slices.DeleteFunc(slices.Clone(next.Pending), func(k wire.KeyID) bool { return k == id })
	ring.Next = &next
	return &ring
}

func (r *Ring) fetched(id wire.KeyID) {
	if i, found := r.index(id); found {
		r.Keys = slices.Clone(r.Keys)
		r.Keys[i].Unused = false
	}
}

func (r *Ring) finish(f Finish) error {
	if r.Next == nil || r.Next.Generation != f.Generation {
		return errors.New("that replacement of the CA is not under way")
	}
	r.Keys = slices.Clone(r.Keys)
	for _, p := range f.Shared {
		if i, found := r.index(p.Key); found {
			k := &r.Keys[i]
			k.Public, k.Private, k.Unused = p.Public, p.Private, k.Unused || r.Pending(p.Key)
		}
	}
	r.CACert, r.CAKey, r.Generation, r.Next = r.Next.Cert, r.Next.Key, r.Next.Generation, nil
	r.Tokens = slices.DeleteFunc(r.Tokens, func(t Token) bool { return t.CA != r.Generation })
	return nil
}
