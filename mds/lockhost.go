package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// Reissue implements locker.Host: what clients may hold of the object changed.
func (r *Rank) Reissue(o locker.Object) {
	switch o := o.(type) {
	case *cache.Inode:
		r.reissue(o)
		if c := r.copyOf(o.Ino()); c != nil && c.own {
			r.engine.Touch(&c.lock[0]) // who has gone holds nothing any more
		}
	case *cache.Dentry:
		r.reissueDentry(o)
	case *dirCopy:
		if in := o.dir(); in != nil {
			r.reissue(in)
		}
	}
}

// Nothing freezes, and no value travels with a lock (locker.Host): what other ranks have of a directory is kept beside it (copies.go).

// Pin implements locker.Host.
func (r *Rank) Pin(locker.Object, int) {}

// Absorb implements locker.Host: the aggregate is always clean.
func (r *Rank) Absorb(*locker.Lock) bool { return true }

// Base implements locker.Host.
func (r *Rank) Base(*locker.Lock) {}

// mustHoldCaps walks every cap: bounds, exclusivity, lists that agree with each other.
func (r *Rank) mustHoldCaps() {
	n := 0
	for _, in := range r.cache.All {
		if in.Caps.Len() == 0 {
			continue
		}
		n += in.Caps.Len()
		err := in.Caps.Check()
		must.Holdf(err == nil, "%v: %v", in, err)
		for _, rec := range in.Caps.All() {
			must.Holdf(rec.Issued == 0 || rec.Pending.Has(caps.Pin), "%v: %v has no p", in, rec)
		}
	}
	for _, s := range r.sessions.All() {
		n -= s.Caps.Len()
	}
	for _, s := range r.sessions.Fenced() {
		n -= s.Caps.Len()
	}
	must.Holdf(n == 0, "%d caps are in no session's list, or in no ledger", n)
}
