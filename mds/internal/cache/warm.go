package cache

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Warm is the cache of a standby. Only Replay fills it.
//
// A clean record stays true for as long as the rank owns it, because every change is journaled. An
// export names only the root of its subtree, so clean records are kept only in directories whose
// ancestors are all known.
type Warm struct {
	*Cache
	stubs map[wire.Ino]*Inode // of expired segments
}

// noRank is the host and the journal of a cache that no rank uses yet.
type noRank struct {
	Host
	Journal
}

func (noRank) Added(*Inode)         {}
func (noRank) Dropped(wire.Ino)     {}
func (noRank) Retains(*Inode) bool  { return false }
func (noRank) Writable() bool       { return false }
func (noRank) Durable() journal.Pos { return 0 }

// NewWarm returns an empty cache with a budget in bytes.
func NewWarm(cfg Config, limit int64) *Warm {
	c := New(cfg, &env.Env{}, noRank{}, noRank{}, nil, nil)
	c.limit, c.writers = limit, map[wire.Ino]uint64{}
	return &Warm{Cache: c, stubs: map[wire.Ino]*Inode{}}
}

// Checkpoint has the versions of the dirty dirfrags at the start of a segment.
type Checkpoint []dirVersion

type dirVersion struct {
	dir     *Dir
	version uint64
}

// Checkpoint returns the current one.
func (c *Warm) Checkpoint() Checkpoint {
	list := make(Checkpoint, len(c.dirty))
	for i, d := range c.dirty {
		list[i] = dirVersion{d, d.Header.Version}
	}
	return list
}

// Flushed says that the objects have all changes before pos, where the checkpoint was taken.
func (c *Warm) Flushed(before Checkpoint, pos journal.Pos) {
	for _, x := range before {
		x.dir.changed = slices.DeleteFunc(x.dir.changed, func(dn *Dentry) bool { return c.clean(dn, x.version) })
		if in := x.dir.in; in.stub && !in.dropped {
			c.stubs[in.Ino()] = in
		}
	}
	c.dirty = slices.DeleteFunc(c.dirty, func(d *Dir) bool {
		d.dirty, d.since = d.last > pos, max(d.since, pos)
		if !d.dirty {
			d.changed = nil
		}
		return !d.dirty
	})
	c.DropIdle()
	for c.sweepStubs() {
	}
}

// clean notes that the object has the versions of dn up to flushed, and reports whether that is all.
func (c *Warm) clean(dn *Dentry, flushed uint64) bool {
	if h := c.partial[dn]; h != nil && h.HasBase() {
		c.completeRecord(dn)
	} else if h != nil {
		h.Stored(flushed)
	}
	if dn.version > flushed {
		return false
	}
	dn.dirty = false
	if dn.kind != record.Primary {
		c.noteIdle(dn)
	} else {
		dn.indexed = true
		c.Touch(dn.in)
		c.noteWriters(dn.in)
	}
	return true
}

func (c *Warm) noteWriters(in *Inode) {
	switch ranges := in.Rec.Ranges; len(ranges) {
	case 0:
		delete(c.writers, in.Ino())
	case 1:
		c.writers[in.Ino()] = ranges[0].Session
	default:
		c.writers[in.Ino()] = 0
	}
}

// sweepStubs drops what is clean below stubs of unknown place. It reports whether a stub has gone.
func (c *Warm) sweepStubs() (again bool) {
	maps.DeleteFunc(c.stubs, func(_ wire.Ino, in *Inode) bool { return !in.stub || in.dropped })
	for _, ino := range slices.Sorted(maps.Keys(c.stubs)) {
		d := c.stubs[ino].dir
		if !d.in.hasKnownPlace() {
			c.evictBelow(d)
		}
		if !d.dirty && d.resident == 0 && d.held == 0 {
			c.Forget(d.in)
			again = true
		}
	}
	return again
}

// hasKnownPlace reports whether the cached ancestors reach the root or a system directory.
func (in *Inode) hasKnownPlace() bool {
	for in.Ino() >= wire.FirstFreeIno {
		switch {
		case in.primary != nil:
			in = in.primary.dir.in
		case in.dir.of != nil:
			in = in.dir.of.in
		default:
			return false
		}
	}
	return true
}

func (c *Warm) evictBelow(d *Dir) {
	for _, dn := range d.Sorted() {
		if dn.kind != record.Primary {
			continue
		}
		if dn.in.dir != nil {
			c.evictBelow(dn.in.dir)
		}
		c.Evict(dn.in)
	}
}

// Shrink follows a batch of entries, and returns the cache to its budget.
func (c *Warm) Shrink() {
	c.DropIdle()
	c.Trim(true)
}

// Attach gives a standby's cache to a rank.
func (c *Cache) Attach(e *env.Env, host Host, log Journal, store objio.Store, index *inonum.Index) {
	c.env, c.host, c.log, c.store, c.index = e, host, log, store, index
}

// MarkComplete saves the fetch of directories whose entries the journal has brought in full.
func (c *Cache) MarkComplete() {
	for _, in := range c.dirs {
		d := in.dir
		if d != nil && !in.stub && !in.IsSystem() && d.hasHeader && d.Header.Frags == 0 && uint64(d.Len()) == d.Header.Entries {
			d.complete = true
		}
	}
}
