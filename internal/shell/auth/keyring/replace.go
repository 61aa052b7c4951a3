package keyring

import (
	"errors"
	"iter"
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
	Pending    []wire.KeyID // ascending: the keys whose files do not have this CA yet; only in a Record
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

// Pending reports whether a replacement of the CA waits for the file of a key.
func (r *Ring) Pending(id wire.KeyID) bool {
	_, found := r.pending.Find(id)
	return found
}

// PendingKeys yields the keys for whose files a replacement of the CA waits.
func (r *Ring) PendingKeys() iter.Seq[wire.KeyID] { return r.pending.All() }

// begin keeps a replacement that is under way. The new epoch then makes all processes try again.
func (r *Ring) begin(next NextCA) {
	if r.Next != nil {
		return
	}
	next.Pending = nil
	var pending []wire.KeyID
	for k := range r.Keys() {
		if !k.Unused {
			pending = append(pending, k.Identity.Key)
		}
	}
	r.pending = sortedSet[wire.KeyID, ascending](pending)
	r.Next, r.Epoch = &next, max(r.Epoch, next.Generation)
}

// renewed keeps the epoch. Otherwise every key would cause a new key map for every process.
func (r *Ring) renewed(id wire.KeyID) *Ring {
	if !r.Pending(id) {
		return r
	}
	ring := *r
	ring.pending = r.pending.Without(id)
	return &ring
}

func (r *Ring) fetched(id wire.KeyID) {
	if k, found := r.ByID(id); found {
		k.Unused = false
		r.keys.put(k)
	}
}

func (r *Ring) finish(f Finish) error {
	if r.Next == nil || r.Next.Generation != f.Generation {
		return errors.New("that replacement of the CA is not under way")
	}
	for _, p := range f.Shared {
		if k, found := r.ByID(p.Key); found {
			k.Public, k.Private, k.Unused = p.Public, p.Private, k.Unused || r.Pending(p.Key)
			r.keys.put(k)
		}
	}
	r.pending = idSet{}
	r.CACert, r.CAKey, r.Generation, r.Next = r.Next.Cert, r.Next.Key, r.Next.Generation, nil
	r.Tokens = slices.DeleteFunc(r.Tokens, func(t Token) bool { return t.CA != r.Generation })
	return nil
}
