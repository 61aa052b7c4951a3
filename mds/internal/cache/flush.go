package cache

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Dirty reports whether the object lacks changes.
func (d *Dir) Dirty() bool { return d.dirty }

// DirtySince returns the start of the oldest journal entry with such a change.
func (d *Dir) DirtySince() journal.Pos { return d.since }

// LastChange returns the end of the newest journal entry that has changed it.
func (d *Dir) LastChange() journal.Pos { return d.last }

// DirtyDentries lists the changed dentries. The caller must not change the list.
func (d *Dir) DirtyDentries() []*Dentry { return d.changed }

// Flushing reports whether the object is being written.
func (d *Dir) Flushing() bool { return d.flushing }

// Indexed reports whether the index has, or is being sent, this primary dentry.
func (dn *Dentry) Indexed() bool { return dn.indexed }

// DirtyDirs lists the dirty dirfrags, oldest first. The caller must not change the list.
func (c *Cache) DirtyDirs() []*Dir { return c.dirty }

func (c *Cache) markDirty(dn *Dentry) {
	if !dn.dirty {
		dn.dirty = true
		dn.dir.changed = append(dn.dir.changed, dn)
	}
}

// markDirDirty records that the entry from start to end changed d.
func (c *Cache) markDirDirty(d *Dir, start, end journal.Pos) {
	d.last = end
	if d.flushing && d.again == 0 {
		d.again = start + 1
	}
	if !d.dirty {
		d.dirty, d.since = true, start
		c.dirty = append(c.dirty, d)
	}
}

func (c *Cache) markClean(d *Dir) {
	if d.dirty {
		i := slices.Index(c.dirty, d)
		d.dirty, c.dirty = false, slices.Delete(c.dirty, i, i+1)
	}
}

// FlushAll flushes every dirty dirfrag.
func (c *Cache) FlushAll() {
	for _, d := range slices.Clone(c.dirty) {
		c.Flush(d)
	}
}

// Flush writes the changes of d once they are durable in the journal (WA). The header goes last, and
// d stays dirty until all is written, so an interrupted flush is just repeated (5.8).
func (c *Cache) Flush(d *Dir) {
	if d.dirty && !d.flushing && !d.fetching && !c.flushHeld(d) && !d.Fails(damage.Flush) {
		c.startFlush(d)
	}
}

func (c *Cache) flushHeld(d *Dir) bool {
	return c.Snapshots.HoldsFlush != nil && c.Snapshots.HoldsFlush(d)
}

func (c *Cache) startFlush(d *Dir) {
	d.flushing, d.again, d.unborn = true, 0, false
	d.in.pins++
	c.env.Counts.Flushes++
	d.changed = slices.DeleteFunc(d.changed, func(dn *Dentry) bool { return dn.dir != d || dn.dropped })
	// Neighbouring inode numbers share an object of the index, so a piece touches few of those.
	slices.SortFunc(d.changed, func(a, b *Dentry) int {
		if a.ino != b.ino {
			return cmp.Compare(a.ino, b.ino)
		}
		return byName(a, b)
	})
	d.changed = slices.Compact(d.changed)
	c.env.Work(len(d.changed) / sortedPerUnit)
	f := &dirWrite{cache: c, dir: d, header: d.flushedHeader(), rest: slices.Clone(d.changed)}
	f.sendPiece()
}

// sortedPerUnit is how many dentries are sorted for one unit of work.
const sortedPerUnit = 16

func (c *Cache) flushed(d *Dir, written []dentryVersion, errno uint32) {
	d.flushing = false
	c.Unpin(d.in) // it may have become a stray meanwhile
	if errno != 0 {
		c.flushFailed(d, written, errno)
		c.fetchIfWanted(d)
		return
	}
	c.succeeded(d, damage.Flush, "")
	for _, w := range written {
		if w.dn.version == w.version && w.dn.cookie == w.cookie && w.dn.dir == d {
			w.dn.dirty = false
			c.noteIdle(w.dn)
		}
	}
	d.changed = slices.DeleteFunc(d.changed, func(dn *Dentry) bool { return !dn.dirty || dn.dir != d })
	d.changed = append([]*Dentry(nil), d.changed...) // releases the room of what was written
	c.markClean(d)
	if d.again != 0 {
		c.markDirtySince(d, d.again-1)
		d.again = 0
	}
	c.fetchIfWanted(d)
	c.Touch(d.in)
	c.log.Expire()
}

// NotePurged makes the next flush of a stray directory remove the index entry of ino. A tombstone
// points to that directory instead, until the journal has expired.
func (d *Dir) NotePurged(ino wire.Ino, tombstone bool) {
	if tombstone {
		d.tombstones = append(d.tombstones, ino)
	} else {
		d.purged = append(d.purged, ino)
	}
}

// WhenIndexed flushes dn and runs fn once its dirfrag and the index have it.
func (c *Cache) WhenIndexed(dn *Dentry, fn func()) {
	if !dn.dirty || dn.dropped {
		fn()
		return
	}
	c.indexWaits.Wait(func() { c.WhenIndexed(dn, fn) })
	c.Flush(dn.dir)
}

// RunIndexWaits continues those waits at the end of a step.
func (c *Cache) RunIndexWaits() { c.indexWaits.Wake() }

// IndexDirs writes the index entries of all dirty directories, once other ranks depend on them. An
// old entry of a directory and a new one of its former ancestor could form a cycle.
func (c *Cache) IndexDirs() {
	isDir := func(dn *Dentry) bool { return dn.kind == record.Primary && dn.typ == record.ModeDir }
	for _, d := range slices.Clone(c.dirty) {
		dirty := d.DirtyDentries()
		if i := slices.IndexFunc(dirty, isDir); i >= 0 {
			c.WhenIndexed(dirty[i], func() {}) // the whole dirfrag is written
		}
	}
}
