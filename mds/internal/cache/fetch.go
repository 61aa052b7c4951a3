package cache

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A fetch and a flush of one dirfrag never overlap, so a name that a flush removes is not read again.

const fetchKeys = 2048 // entries per read

func (c *Cache) dirObject(ino wire.Ino) wire.ObjectID {
	return wire.ObjectID{Pool: c.cfg.Pool, Name: record.DirObjectName(ino)}
}

// Reading reports whether a read of d is in progress or awaited.
func (d *Dir) Reading() bool {
	return d.fetching || d.fetchingHeader || d.wantFetch || len(d.waiters)+len(d.kept) > 0
}

// Fetching reports whether a read of all entries is in progress or awaited.
func (d *Dir) Fetching() bool { return d.fetching || d.wantFetch }

// OnRead runs fn when the next Fetch or FetchHeader of d ends.
func (d *Dir) OnRead(fn func()) { d.waiters.Wait(fn) }

// WhenFragsKnown runs fn once d.FragsKnown, which may be at once.
func (c *Cache) WhenFragsKnown(d *Dir, fn func()) {
	if d.FragsKnown() {
		fn()
		return
	}
	d.waiters.Wait(func() { c.WhenFragsKnown(d, fn) })
	if d.hasHeader {
		c.Fetch(d)
	} else {
		c.FetchHeader(d)
	}
}

// WhenComplete runs fn once d is complete, which may be at once.
func (c *Cache) WhenComplete(d *Dir, fn func()) {
	if d.complete {
		fn()
		return
	}
	d.waiters.Wait(func() { c.WhenComplete(d, fn) }) // a header read wakes it too
	c.Fetch(d)
}

// Fetch starts to read all entries of d.
func (c *Cache) Fetch(d *Dir) {
	if d.fetching || d.complete {
		return
	}
	if d.flushing {
		d.wantFetch = true
		return
	}
	d.fetching = true
	d.in.pins++
	c.env.Counts.Fetches++
	c.fetchFrom(d, "")
}

func (c *Cache) fetchFrom(d *Dir, from string) {
	ops := []wire.ObjOp{{Kind: wire.ObjOmapRange, From: from, Max: fetchKeys}}
	if from == "" {
		ops = append(ops, wire.ObjOp{Kind: wire.ObjGetXattrs})
	}
	c.store.Do(0, c.dirObject(d.in.Ino()), ops, func(e uint32, res []wire.ObjResult) {
		if e == objio.NotFound {
			c.loadHeader(d, record.Header{}) // never flushed: the journal had everything
			c.fetched(d)
			return
		}
		if e != 0 || len(res) != len(ops) {
			c.env.Fail(fmt.Errorf("mds: read directory %v: errno %d", d.in.Ino(), e))
			return
		}
		if from == "" && !c.readHeader(d, res) {
			return
		}
		pairs := res[0].Pairs
		if !c.loadEntries(d, pairs, false) {
			return
		}
		if res[0].More && len(pairs) > 0 {
			c.fetchFrom(d, pairs[len(pairs)-1].Key)
			return
		}
		c.fetched(d)
	})
}

// readHeader takes the header from the last result of a read, which has none if the object is
// absent. It returns false if the rank must stop.
func (c *Cache) readHeader(d *Dir, res []wire.ObjResult) bool {
	var h record.Header
	if len(res) > 0 {
		xattrs := res[len(res)-1].Pairs
		// Versions 0.1.0 and 0.2.0 left no header if they crashed in a directory's first large flush.
		if len(xattrs) == 0 && d.hasHeader && d.dirty {
			return c.readHeader(d, nil)
		}
		var err error
		if h, err = record.HeaderOf(xattrs); err != nil {
			c.env.Fail(fmt.Errorf("mds: directory %v: %w", d.in.Ino(), err))
			return false
		}
		d.headerStored = true
	}
	c.loadHeader(d, h)
	return true
}

// loadEntries caches what was read of d. It returns false if the rank must stop. Unless they are
// wanted, inodes that do not fit are left out, so that a large directory does not evict all else.
func (c *Cache) loadEntries(d *Dir, pairs []wire.KV, wanted bool) bool {
	c.env.Work(len(pairs))
	for _, kv := range pairs {
		name, ok := record.NameOfKey(kv.Key)
		if !ok {
			continue
		}
		if err := c.loadDentry(d, name, kv.Val, !wanted && c.used > c.limit && !d.in.IsSystem()); err != nil {
			c.env.Fail(fmt.Errorf("mds: directory %v, name %q: %w", d.in.Ino(), name, err))
			return false
		}
	}
	return true
}

func (c *Cache) fetched(d *Dir) {
	d.fetching, d.complete = false, true
	d.in.pins--
	c.env.Work(len(d.names))
	for dn := range d.Ascend {
		c.noteIdle(dn) // the eviction of one that was cached earlier would undo the fetch
	}
	for _, dn := range d.names {
		if dn.IsNull() {
			c.noteIdle(dn) // none could be dropped during the fetch
		}
	}
	if n := uint64(d.order.Len()); n != d.Header.Entries && d.Header.Frags == 0 {
		c.env.Errorf("directory %v has %d entries, its header says %d", d.in.Ino(), n, d.Header.Entries)
		d.Header.Entries = n
	}
	d.waiters.Wake()
	if d.in.stub {
		return
	}
	c.host.Fetched(d)
	c.Touch(d.in)
	c.host.Released(d.in)
}

// FetchHeader starts to read only the header of d.
func (c *Cache) FetchHeader(d *Dir) {
	if d.hasHeader || d.fetching || d.fetchingHeader || d.wantFetch {
		return
	}
	d.fetchingHeader = true
	d.in.pins++
	ops := []wire.ObjOp{{Kind: wire.ObjGetXattrs}}
	c.store.Do(0, c.dirObject(d.in.Ino()), ops, func(e uint32, res []wire.ObjResult) {
		d.fetchingHeader = false
		d.in.pins--
		if e != objio.NotFound && (e != 0 || len(res) != 1) {
			c.env.Fail(fmt.Errorf("mds: header of directory %v: errno %d", d.in.Ino(), e))
			return
		}
		if e != 0 {
			res = nil
		}
		if !c.readHeader(d, res) {
			return
		}
		d.waiters.Wake()
		c.Touch(d.in)
		c.host.Released(d.in)
	})
}

func (c *Cache) loadHeader(d *Dir, h record.Header) {
	if !d.hasHeader || h.Version > d.Header.Version {
		d.setHeader(h)
	}
	if d.Header.Version == 0 && d.Header.Mtime == (wire.Time{}) {
		d.Header.Mtime, d.Header.Ctime = d.in.Rec.Mtime, d.in.Rec.Ctime
	}
	d.hasHeader = true
	c.host.HeaderLoaded(d)
}

// LoadDentry caches a record of d's object. A dentry that is cached already is never older.
func (c *Cache) LoadDentry(d *Dir, name string, b []byte) error {
	return c.loadDentry(d, name, b, false)
}

func (c *Cache) loadDentry(d *Dir, name string, b []byte, bare bool) error {
	if dn := d.names[name]; dn != nil && (dn.dirty || dn.version > 0 || !dn.IsNull()) {
		return nil
	}
	rec, err := record.DecodeDentry(b)
	if err != nil {
		return err
	}
	if rec.Kind != record.Remote && !rec.HasInode() {
		return fmt.Errorf("record of kind %d without its inode", rec.Kind)
	}
	dn := c.Dentry(d, name)
	dn.version, dn.cookie = rec.Version, rec.Hash
	if dn.IsFrag() && d.order.Has(dn) {
		return fmt.Errorf("two fragments have cookie %#x", rec.Hash)
	}
	if changed := dn.resolveCookie(); changed != nil {
		// This needs no journal entry: if the flush is lost, the next read finds the collision again.
		bare = false
		c.markDirty(changed)
		c.markDirDirty(d, c.log.End(), c.log.End())
	}
	switch in := c.inodes[rec.Ino]; {
	case rec.Kind == record.Remote:
		c.attachRemote(dn, &rec)
	case in == nil && bare:
		dn.kind, dn.ino, dn.typ = record.Primary, rec.Ino, rec.Type
		d.insert(dn)
	case in == nil || in.stub:
		in = c.install(&rec)
		c.Touch(in)
		dn.indexed = true
		c.attach(dn, record.Primary, in)
		c.host.Loaded(in)
	default: // a journal entry that moved the inode would have removed this name too
		return fmt.Errorf("ino %v is at home in %v as well", rec.Ino, in.primary)
	}
	return nil
}
