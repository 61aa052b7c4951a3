package cache

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// A cached dentry is never older than the stored one, and stays until its changes are stored. So
// the object has the truth about every name that is not cached, and a read of single names needs to
// wait for no flush. The answer may arrive after another read has cached the name and an update has
// changed it. To recognise that, the name is kept in the cache until the answer is there.

const (
	// A read of one name costs about as much as this many entries of a whole fetch.
	entriesPerMiss = 20
	// maxPrefetch is the largest dirfrag that repeated misses fetch whole. Links directories never
	// split, and can be far larger.
	maxPrefetch = 16_384
)

// keptName keeps the dentry of a name in the cache, once it is there.
type keptName struct {
	users   int
	reading bool
	waiters waits.List
}

// Knows reports whether the cache can tell what a name of d links to, or that it is absent.
func (d *Dir) Knows(name string) bool { return d.complete || d.hasHeader && d.names[name] != nil }

// Keep prevents the eviction of d and of these names, cached or not, until release is called.
func (c *Cache) Keep(d *Dir, names []string) (release func()) {
	if d.kept == nil {
		d.kept = map[string]*keptName{}
	}
	d.in.pins++
	for _, name := range names {
		if d.kept[name] == nil {
			d.kept[name] = &keptName{}
		}
		d.kept[name].users++
	}
	return func() {
		for _, name := range names {
			k := d.kept[name]
			if k.users--; k.users > 0 {
				continue
			}
			delete(d.kept, name)
			if dn := d.names[name]; dn != nil {
				c.noteIdle(dn)
			}
		}
		if len(d.kept) == 0 {
			d.kept = nil
		}
		c.Unpin(d.in)
	}
}

// WhenKnown runs fn once d knows the name, which may be at once.
func (c *Cache) WhenKnown(d *Dir, name string, fn func()) {
	if d.Knows(name) {
		fn()
	} else {
		c.FetchNames(d, []string{name}, fn)
	}
}

// FetchNames reads the header of d and the dentries of some names with their inodes, and runs fn
// while they are cached. It takes one read, whatever the size of d. If the header shows that d has
// fragments, the names must be looked for there.
func (c *Cache) FetchNames(d *Dir, names []string, fn func()) {
	release, pending := c.Keep(d, names), 1
	done := func() {
		if pending--; pending == 0 {
			fn()
			release()
		}
	}
	var unread []string
	for _, name := range names {
		if d.Knows(name) {
			continue
		}
		k := d.kept[name]
		if !k.reading {
			k.reading, unread = true, append(unread, name)
		}
		pending++
		k.waiters.Wait(done)
	}
	if len(unread) > 0 {
		c.readNames(d, unread)
		c.noteMiss(d)
	}
	done()
}

func (c *Cache) readNames(d *Dir, names []string) {
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = name + record.KeySuffix
	}
	ops := []wire.ObjOp{{Kind: wire.ObjOmapGet, Keys: keys}}
	if !d.hasHeader {
		ops = append(ops, wire.ObjOp{Kind: wire.ObjGetXattrs})
	}
	c.env.Counts.NameReads++
	c.read(d, ops, func(res []wire.ObjResult, err error) {
		if err == nil && !d.hasHeader {
			err = c.readHeader(d, res) // without an object, the journal had everything
		}
		var got wire.ObjResult
		if err == nil && res != nil && !d.in.dropped {
			got = res[0]
			err = c.loadEntries(d, got.Pairs, true)
		}
		if err != nil {
			c.namesFailed(d, names, err)
			return
		}
		if len(got.Pairs) > 0 && got.More { // the answer was full
			if n := slices.Index(keys, got.Pairs[len(got.Pairs)-1].Key) + 1; n < len(names) {
				c.readNames(d, names[n:])
				names = names[:n]
			}
		}
		c.namesRead(d, names)
	})
}

// namesFailed narrows a failure down to the header or to single names.
func (c *Cache) namesFailed(d *Dir, names []string, err error) {
	switch half := len(names) / 2; {
	case d.in.dropped:
		c.namesRead(d, names)
	case !d.hasHeader:
		c.whenHeaderKnown(d, func() { c.readNames(d, names) })
	case half > 0:
		c.readNames(d, names[:half])
		c.readNames(d, names[half:])
	default:
		c.failed(d, damage.Entry, names[0], err, func() { c.readNames(d, names) })
	}
}

// namesRead records that the names without a dentry are absent, and wakes the waiters.
func (c *Cache) namesRead(d *Dir, names []string) {
	var waiters waits.List
	for _, name := range names {
		if !d.complete && !d.in.dropped {
			c.Dentry(d, name)
		}
		c.succeeded(d, damage.Entry, name)
		k := d.kept[name]
		waiters = append(waiters, k.waiters...)
		k.reading, k.waiters = false, nil
	}
	waiters.Wake()
}

// noteMiss fetches all of d in the background once single reads have cost as much as that would,
// provided that it evicts nothing.
func (c *Cache) noteMiss(d *Dir) {
	d.misses++
	n := d.Header.Entries
	if d.misses > 1 && d.hasHeader && n <= min(uint64(d.misses)*entriesPerMiss, maxPrefetch) &&
		c.used+int64(n)*CapBytes() <= c.limit/4*3 {
		d.misses = 0
		c.Fetch(d)
	}
}

// FetchPage reads up to n entries of d in the order of their names, from a position that an earlier
// call has passed to fn. fn gets "" after the last entry.
func (c *Cache) FetchPage(d *Dir, from string, n uint32, fn func(next string)) {
	d.in.pins++
	c.read(d, []wire.ObjOp{{Kind: wire.ObjOmapRange, From: from, Max: n}}, func(res []wire.ObjResult, err error) {
		defer c.Unpin(d.in)
		if err != nil {
			c.failed(d, damage.Object, "", err, func() { c.FetchPage(d, from, n, fn) })
			return
		}
		c.succeeded(d, damage.Object, "")
		var names []string
		next := ""
		for _, r := range res {
			for _, kv := range r.Pairs {
				if name, ok := record.NameOfKey(kv.Key); ok {
					names = append(names, name)
				}
				if r.More {
					next = kv.Key
				}
			}
		}
		// A flush may have overtaken this answer, so its values may be outdated.
		c.FetchNames(d, names, func() { fn(next) })
	})
}
