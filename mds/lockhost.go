package mds

import (
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// Reissue implements locker.Host: what clients may hold of the object changed.
func (r *Rank) Reissue(o locker.Object) {
	switch o := o.(type) {
	case *cache.Inode:
		r.caps.Reissue(o)
		if c := r.copyOf(o.Ino()); c != nil && c.own {
			r.engine.Touch(&c.lock[0]) // who has gone holds nothing any more
		}
	case *cache.Dentry:
		r.leases.Reissue(o)
	case *dirCopy:
		if in := o.dir(); in != nil {
			r.caps.Reissue(in)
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
