package cache

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// LoadInode reads the inode of a bare dentry and then runs fn.
func (c *Cache) LoadInode(dn *Dentry, fn func()) {
	if dn.more != nil {
		dn.more.waiters = append(dn.more.waiters, fn)
		return
	}
	dn.more = &dentryExtra{waiters: []func(){fn}}
	dn.pins++
	objio.ReadKey(c.store, c.dirObject(dn.dir.in.Ino()), dn.name+record.KeySuffix, func(e uint32, val []byte) { c.loadedInode(dn, e, val) })
}

// LoadInodes does so for several, with one read per dirfrag. It overwrites the list.
func (c *Cache) LoadInodes(bare []*Dentry, then func()) {
	left := 0
	ended := func() {
		if left--; left == 0 {
			then()
		}
	}
	var mine []*Dentry
	for len(bare) > 0 {
		d := bare[0].dir
		mine = mine[:0:0]
		n := 0
		for _, dn := range bare {
			switch {
			case dn.dir != d:
				bare[n] = dn
				n++
			case dn.more != nil:
				left++
				c.LoadInode(dn, ended)
			default:
				mine = append(mine, dn)
			}
		}
		bare = bare[:n]
		if len(mine) > 0 {
			left++
			c.readBare(d, mine, ended)
		}
	}
}

func (c *Cache) readBare(d *Dir, bare []*Dentry, then func()) {
	keys := make([]string, len(bare))
	for i, dn := range bare {
		dn.pins++
		dn.more = &dentryExtra{}
		keys[i] = dn.name + record.KeySuffix
	}
	got := map[string][]byte{}
	objio.ReadKeys(c.store, c.dirObject(d.in.Ino()), keys, got, func(e uint32) {
		for i, dn := range bare {
			if !c.loadedInode(dn, e, got[keys[i]]) {
				return
			}
		}
		then()
	})
}

// loadedInode caches what was read for a bare dentry. It returns false if the rank must stop.
func (c *Cache) loadedInode(dn *Dentry, e uint32, val []byte) bool {
	if e != 0 || val == nil {
		c.host.Fail(fmt.Errorf("mds: read %v: errno %d", dn, e))
		return false
	}
	if dn.kind == record.Primary && dn.in == nil {
		rec, err := record.DecodeDentry(val)
		if err != nil || !rec.HasInode() || rec.Ino != dn.ino {
			c.host.Fail(fmt.Errorf("mds: record of %v is not its inode %v: %v", dn, dn.ino, err))
			return false
		}
		in := c.install(&rec)
		c.host.Added(in) // it may have been a stub
		dn.in, in.primary, dn.indexed = in, dn, true
		dn.dir.resident++
		c.Touch(in)
		c.host.Loaded(in)
	}
	waiters := dn.more.waiters
	dn.more = nil
	c.UnpinDentry(dn)
	for _, fn := range waiters {
		fn()
	}
	return true
}

// OpenIn reads d, and inode ino if name links to it.
func (c *Cache) OpenIn(d *Dir, ino wire.Ino, name string, then func()) {
	c.WhenComplete(d, func() {
		dn := d.names[name]
		switch {
		case dn == nil || dn.ino != ino || dn.in != nil:
			then()
		case dn.kind == record.Primary:
			c.LoadInode(dn, then)
		case d == c.LinksDir(ino):
			then()
		default:
			c.OpenIn(c.LinksDir(ino), ino, StrayName(ino), then)
		}
	})
}
