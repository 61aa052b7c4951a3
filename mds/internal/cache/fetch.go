package cache

import (
	"fmt"
	"slices"
	"strings"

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
	return d.fetching || d.fetchingHeader || d.wantFetch || len(d.waiters) > 0
}

// OnRead runs fn when the next Fetch or FetchHeader of d ends.
func (d *Dir) OnRead(fn func()) { d.waiters.Wait(fn) }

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
			c.fetched(d, record.Header{}) // never flushed: the journal had everything
			return
		}
		if e != 0 || len(res) != len(ops) {
			c.env.Fail(fmt.Errorf("mds: read directory %v: errno %d", d.in.Ino(), e))
			return
		}
		if from == "" {
			var err error
			if d.fetchHdr, err = record.HeaderOf(res[1].Pairs); err != nil {
				c.env.Fail(fmt.Errorf("mds: directory %v: %w", d.in.Ino(), err))
				return
			}
		}
		pairs := res[0].Pairs
		if !c.loadEntries(d, pairs) {
			return
		}
		if res[0].More && len(pairs) > 0 {
			c.fetchFrom(d, pairs[len(pairs)-1].Key)
			return
		}
		c.fetched(d, d.fetchHdr)
	})
}

// loadEntries caches what was read of d. It returns false if the rank must stop.
func (c *Cache) loadEntries(d *Dir, pairs []wire.KV) bool {
	for _, kv := range pairs {
		name, ok := strings.CutSuffix(kv.Key, record.KeySuffix)
		if !ok {
			continue // reserved for snapshots
		}
		if err := c.LoadDentry(d, name, kv.Val); err != nil {
			c.env.Fail(fmt.Errorf("mds: directory %v, name %q: %w", d.in.Ino(), name, err))
			return false
		}
	}
	return true
}

func (c *Cache) endFetch(d *Dir, h record.Header) {
	c.loadHeader(d, h)
	d.fetching = false
	d.in.pins--
	for _, dn := range d.names {
		if dn.IsNull() {
			c.noteIdle(dn) // none could be dropped during the fetch
		}
	}
}

func (c *Cache) fetched(d *Dir, h record.Header) {
	c.endFetch(d, h)
	d.complete = true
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

// FetchNames tries to cache the header of d and the entries of some names, and then runs fn. The
// cost does not depend on the size of d, which stays incomplete. Names may be left unread.
func (c *Cache) FetchNames(d *Dir, names []string, fn func()) {
	if d.fetching {
		d.waiters.Wait(func() { c.FetchNames(d, names, fn) })
		return
	}
	var keys []string
	for _, name := range names {
		if d.names[name] == nil {
			keys = append(keys, name+record.KeySuffix)
		}
	}
	if len(keys) == 0 || d.complete || d.flushing {
		fn()
		return
	}
	d.fetching = true
	d.in.pins++
	slices.Sort(keys) // as the OSD stores them
	ops := []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys}, {Kind: wire.ObjGetXattrs}}
	c.store.Do(0, c.dirObject(d.in.Ino()), ops, func(e uint32, res []wire.ObjResult) {
		var h record.Header
		var pairs []wire.KV
		err := fmt.Errorf("errno %d", e)
		if e == 0 && len(res) == len(ops) {
			h, err = record.HeaderOf(res[1].Pairs)
			pairs = res[0].Pairs
		}
		if err != nil && e != objio.NotFound {
			c.env.Fail(fmt.Errorf("mds: read directory %v: %w", d.in.Ino(), err))
		} else if c.loadEntries(d, pairs) {
			c.endFetch(d, h)
			fn()
			d.waiters.Wake()
			c.Touch(d.in)
			c.host.Released(d.in)
		}
	})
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
		h, err := record.Header{}, fmt.Errorf("errno %d", e)
		if e == 0 && len(res) == 1 {
			h, err = record.HeaderOf(res[0].Pairs)
		}
		if err != nil && e != objio.NotFound {
			c.env.Fail(fmt.Errorf("mds: header of directory %v: %w", d.in.Ino(), err))
			return
		}
		c.loadHeader(d, h)
		d.waiters.Wake()
		c.Touch(d.in)
		c.host.Released(d.in)
	})
}

func (c *Cache) loadHeader(d *Dir, h record.Header) {
	if !d.hasHeader || h.Version > d.Header.Version {
		d.Header = h
	}
	if d.Header.Version == 0 && d.Header.Mtime == (wire.Time{}) {
		d.Header.Mtime, d.Header.Ctime = d.in.Rec.Mtime, d.in.Rec.Ctime
	}
	d.hasHeader = true
	c.host.HeaderLoaded(d)
}

// LoadDentry caches a record of d's object. A dentry that is cached already is never older.
func (c *Cache) LoadDentry(d *Dir, name string, b []byte) error {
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
	switch in := c.inodes[rec.Ino]; {
	case d.order.Has(dn):
		return fmt.Errorf("two names have cookie %#x", rec.Hash)
	case rec.Kind == record.Remote:
		c.attachRemote(dn, &rec)
	case in == nil && c.used > c.limit && !d.in.IsSystem():
		// The dentry stays bare, so that a directory larger than the cache does not evict all else.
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
