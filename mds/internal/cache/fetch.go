package cache

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/damage"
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

// OnRead runs fn when the next Fetch or FetchHeader of d ends. A Fetch may have failed.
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
	d.waiters.Wait(func() { c.WhenComplete(d, fn) }) // a header read or a failure wakes it too
	c.Fetch(d)
}

// Fetch starts to read all entries of d.
func (c *Cache) Fetch(d *Dir) {
	if !d.fetching && !d.complete && !d.Fails(damage.Listing) {
		c.startFetch(d)
	}
}

func (c *Cache) startFetch(d *Dir) {
	if d.flushing {
		d.wantFetch = true
		return
	}
	d.fetching = true
	d.in.pins++
	c.env.Counts.Fetches++
	c.fetchFrom(d, "")
}

// fetchIfWanted follows a flush.
func (c *Cache) fetchIfWanted(d *Dir) {
	wanted := d.wantFetch
	d.wantFetch = false
	if wanted && !d.complete {
		c.startFetch(d)
	}
}

func (c *Cache) fetchFrom(d *Dir, from string) {
	ops := []wire.ObjOp{{Kind: wire.ObjOmapRange, From: from, Max: fetchKeys}}
	if from == "" {
		ops = append(ops, wire.ObjOp{Kind: wire.ObjGetXattrs})
	}
	c.read(d, ops, func(res []wire.ObjResult, err error) {
		if err == nil && (from == "" || res == nil) {
			err = c.readHeader(d, res) // without an object, the journal had everything
		}
		var page wire.ObjResult
		if err == nil && res != nil {
			page = res[0]
			err = c.loadEntries(d, page.Pairs, false)
		}
		switch {
		case err != nil:
			c.fetchFailed(d, err)
		case page.More && len(page.Pairs) > 0:
			c.fetchFrom(d, page.Pairs[len(page.Pairs)-1].Key)
		case d.lacksSystemDirs():
			c.fetchFailed(d, errors.New("it lacks system directories"))
		default:
			c.fetched(d)
		}
	})
}

// fetchFailed ends the fetch, so that d can be flushed, and its header and single names be read.
func (c *Cache) fetchFailed(d *Dir, err error) {
	d.fetching = false
	c.failed(d, damage.Listing, "", err, func() {
		if d.complete {
			c.succeeded(d, damage.Listing, "")
		} else {
			c.startFetch(d)
		}
	})
	d.in.pins--
	c.FetchHeader(d)
	d.waiters.Wake() // some wait only for the header
	c.log.Expire()
}

// readHeader takes the header from the last result of a read, which has none if the object is absent.
func (c *Cache) readHeader(d *Dir, res []wire.ObjResult) error {
	var h record.Header
	if len(res) > 0 {
		xattrs := res[len(res)-1].Pairs
		// Versions 0.1.0 and 0.2.0 left no header if they crashed in a directory's first large flush.
		if len(xattrs) == 0 && d.hasHeader && d.dirty {
			return c.readHeader(d, nil)
		}
		var err error
		if h, err = record.HeaderOf(xattrs); err != nil {
			return err
		}
		d.headerStored = true
	}
	c.loadHeader(d, h)
	return nil
}

// loadEntries caches what was read of d, up to a record that it cannot use. Unless they are wanted,
// inodes that do not fit are left out, so that a large directory does not evict all else.
func (c *Cache) loadEntries(d *Dir, pairs []wire.KV, wanted bool) error {
	c.env.Work(len(pairs))
	for _, kv := range pairs {
		name, ok := record.NameOfKey(kv.Key)
		if !ok {
			continue
		}
		if err := c.loadDentry(d, name, kv.Val, !wanted && c.used > c.limit && !d.in.IsSystem()); err != nil {
			return fmt.Errorf("the record of %q: %w", name, err)
		}
	}
	return nil
}

func (c *Cache) fetched(d *Dir) {
	d.fetching, d.complete = false, true
	c.succeeded(d, damage.Listing, "")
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
	if !d.hasHeader && !d.fetching && !d.fetchingHeader && !d.wantFetch && !d.Fails(damage.Header) {
		c.startHeaderFetch(d)
	}
}

func (c *Cache) startHeaderFetch(d *Dir) {
	d.fetchingHeader = true
	d.in.pins++
	c.read(d, []wire.ObjOp{{Kind: wire.ObjGetXattrs}}, func(res []wire.ObjResult, err error) {
		d.fetchingHeader = false
		d.in.pins--
		if err == nil {
			err = c.readHeader(d, res)
		}
		if err != nil && !d.hasHeader {
			c.failed(d, damage.Header, "", err, func() { c.startHeaderFetch(d) })
			return
		}
		c.succeeded(d, damage.Header, "")
		d.waiters.Wake()
		c.Touch(d.in)
		c.host.Released(d.in)
	})
}

// whenHeaderKnown runs fn once d has its header, which may be at once.
func (c *Cache) whenHeaderKnown(d *Dir, fn func()) {
	if d.hasHeader {
		fn()
		return
	}
	d.waiters.Wait(func() { c.whenHeaderKnown(d, fn) })
	c.FetchHeader(d)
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
	in := c.inodes[rec.Ino]
	if rec.Kind != record.Remote && in != nil && !in.stub {
		// A journal entry that moved the inode would have removed this name too.
		return fmt.Errorf("ino %v is at home in %v as well", rec.Ino, in.primary)
	}
	c.seek.cookie = rec.Hash
	if _, isFrag := FragNumber(name); isFrag && d.order.Has(c.seek) {
		return fmt.Errorf("two fragments have cookie %#x", rec.Hash)
	}
	dn := c.Dentry(d, name)
	dn.version, dn.cookie = rec.Version, rec.Hash
	if changed := dn.resolveCookie(); changed != nil {
		// This needs no journal entry: if the flush is lost, the next read finds the collision again.
		bare = false
		c.markDirty(changed)
		c.markDirDirty(d, c.log.End(), c.log.End())
	}
	switch {
	case rec.Kind == record.Remote:
		c.attachRemote(dn, &rec)
	case in == nil && bare:
		dn.kind, dn.ino, dn.typ = record.Primary, rec.Ino, rec.Type
		d.insert(dn)
	default:
		in = c.install(&rec)
		c.Touch(in)
		dn.indexed = true
		c.attach(dn, record.Primary, in)
		c.host.Loaded(in)
	}
	return nil
}
