package cache

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A read or write of a dirfrag that fails is repeated, and its waiters stay (package damage).

var errNoObject = errors.New("its object is missing")

// FailsOn reports whether a read of a name would have to wait for a repair. d may be nil.
func (d *Dir) FailsOn(name string) bool {
	return d != nil && d.in.cache.env.Damage.FailsOn(d.in.Ino(), name)
}

// FailsToList reports the same of a read of all entries. d may be nil.
func (d *Dir) FailsToList() bool {
	return d != nil && !d.complete && d.in.cache.env.Damage.FailsToList(d.in.Ino())
}

// Fails reports whether the read of the header, or the flush, has failed.
func (d *Dir) Fails(part damage.Part) bool { return d.in.cache.env.Damage.Has(d.in.Ino(), part) }

// Repaired says that a tool has rebuilt the object. Cached names that it lacks now are gone for good.
func (d *Dir) Repaired() { d.repaired = true }

// failed records a failure, and keeps d cached until the retry. That is left out if d has been
// exported or purged meanwhile.
func (c *Cache) failed(d *Dir, part damage.Part, name string, err error, retry func()) {
	if name != "" {
		err = fmt.Errorf("name %q: %w", name, err)
	}
	verb := "read"
	if part == damage.Flush {
		verb = "write"
	}
	d.in.pins++
	c.env.Damaged(damage.Key{Ino: d.in.Ino(), Part: part, Name: name}, fmt.Errorf("%s directory %v: %w", verb, d.in.Ino(), err), func() {
		if d.in.dropped {
			c.succeeded(d, part, name)
		} else {
			retry()
		}
		c.Unpin(d.in)
	})
}

func (c *Cache) succeeded(d *Dir, part damage.Part, name string) {
	c.env.Damage.Clear(damage.Key{Ino: d.in.Ino(), Part: part, Name: name})
}

// needsObject reports whether d must have an object, because the journal has not brought its header or
// all its entries. That of a stray may be purged, and a stub may be one.
func (d *Dir) needsObject() bool {
	switch {
	case d.in.stub || d.in.IsStray() || d.repaired:
		return false
	case d.lacksSystemDirs() || d.objectLost:
		return true
	case !d.hasHeader:
		return !d.in.IsSystem()
	default:
		return !d.Fragmented() && d.Header.Entries > uint64(d.order.Len())
	}
}

// lacksSystemDirs reports whether d is the base directory, and not all of its entries are cached.
func (d *Dir) lacksSystemDirs() bool {
	rank := d.in.cache.cfg.Rank
	if d.in.Ino() != wire.BaseDir(rank) {
		return false
	}
	names, _ := record.SystemDirs(rank)
	return d.order.Len() < len(names)
}

// read runs reading steps on the object of d. If that is rightly absent, done gets no results.
func (c *Cache) read(d *Dir, ops []wire.ObjOp, done func([]wire.ObjResult, error)) {
	needed := d.needsObject() // now, because a flush may overtake the answer
	c.store.Do(0, c.dirObject(d.in.Ino()), ops, func(e uint32, res []wire.ObjResult) {
		switch {
		case e == objio.NotFound && needed && !d.in.IsStray():
			done(nil, errNoObject)
		case e == objio.NotFound:
			// A rank starts with an empty header for such a directory, and fails on its entries alone.
			d.objectLost = d.objectLost || !d.hasHeader && d.in.Ino().IsLinksDir()
			done(nil, nil)
		case e != 0 || len(res) != len(ops):
			done(nil, fmt.Errorf("errno %d", e))
		default:
			done(res, nil)
		}
	})
}

// flushFailed keeps the changes of d for the next attempt. Meanwhile it journals them again, or the
// journal could not be trimmed, which would soon stop all updates of the rank.
func (c *Cache) flushFailed(d *Dir, written []dentryVersion, errno uint32) {
	for _, w := range written {
		w.dn.indexed = false
	}
	d.headerStored = false
	start, carried := c.log.End(), c.journalAgain(d)
	end := c.log.End()
	c.failed(d, damage.Flush, "", fmt.Errorf("errno %d", errno), func() {
		if carried && d.dirty && c.log.Durable() >= end {
			c.markDirtySince(d, start)
		}
		if d.fetching || !d.dirty || c.flushHeld(d) {
			c.succeeded(d, damage.Flush, "") // the next flush finds out
		} else {
			c.startFlush(d)
		}
		c.log.Expire()
	})
}

// journalAgain reports whether it has journaled all changes of d.
func (c *Cache) journalAgain(d *Dir) bool {
	dirty := slices.DeleteFunc(slices.Clone(d.changed), func(dn *Dentry) bool { return dn.dir != d || dn.dropped || !dn.dirty })
	return !slices.ContainsFunc(dirty, (*Dentry).isBare) && c.journalDentries(d, dirty)
}

// JournalCached journals the cached entries of d, whose object is damaged. The next flush stores them
// and their index entries again.
func (c *Cache) JournalCached(d *Dir) {
	var cached []*Dentry
	for dn := range d.Ascend {
		if !dn.isBare() {
			dn.indexed = false
			cached = append(cached, dn)
		}
	}
	if d.hasHeader {
		c.journalDentries(d, cached)
	}
}

// journalDentries writes whole records, because edits of a large list would need the object's copy.
func (c *Cache) journalDentries(d *Dir, dentries []*Dentry) (done bool) {
	if c.Rejournal == nil || !c.log.Writable() {
		return false
	}
	for _, dn := range dentries {
		if dn.embedsInode() {
			dn.in.Rec.JournalWhole()
		}
	}
	c.Rejournal(d, nil)
	for piece := range slices.Chunk(dentries, MaxFlushPiece) {
		c.Rejournal(d, piece)
	}
	return true
}

// markDirtySince moves d to its place among the dirty dirfrags.
func (c *Cache) markDirtySince(d *Dir, since journal.Pos) {
	c.markClean(d)
	d.dirty, d.since = true, since
	at := sort.Search(len(c.dirty), func(i int) bool { return c.dirty[i].since > since })
	c.dirty = slices.Insert(c.dirty, at, d)
}
