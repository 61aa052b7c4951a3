package cache

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// LoadInode reads the inode of a bare dentry and then runs fn.
func (c *Cache) LoadInode(dn *Dentry, fn func()) {
	if dn.more == nil {
		c.readBare(dn.dir, []*Dentry{dn}, func() {})
	}
	dn.more.waiters.Wait(fn)
}

// LoadInodes does so for several, with one read per dirfrag. It overwrites the list.
func (c *Cache) LoadInodes(bare []*Dentry, then func()) {
	left := 0
	ended := func() {
		if left--; left == 0 {
			then()
		}
	}
	for len(bare) > 0 {
		d, unread := bare[0].dir, []*Dentry(nil)
		bare = slices.DeleteFunc(bare, func(dn *Dentry) bool {
			if dn.dir == d && dn.more != nil {
				left++
				dn.more.waiters.Wait(ended)
			} else if dn.dir == d {
				unread = append(unread, dn)
			}
			return dn.dir == d
		})
		if len(unread) > 0 {
			left++
			c.readBare(d, unread, ended)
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
		c.env.Fail(fmt.Errorf("mds: read %v: errno %d", dn, e))
		return false
	}
	if dn.kind == record.Primary && dn.in == nil {
		rec, err := record.DecodeDentry(val)
		if err != nil || !rec.HasInode() || rec.Ino != dn.ino {
			c.env.Fail(fmt.Errorf("mds: record of %v is not its inode %v: %v", dn, dn.ino, err))
			return false
		}
		in := c.install(&rec)
		c.host.Added(in) // it may have been a stub
		dn.in, in.primary, dn.indexed = in, dn, true
		dn.dir.resident++
		c.loose.remove(dn)
		c.Touch(in)
		c.host.Loaded(in)
	}
	waiters := dn.more.waiters
	dn.more = nil
	c.UnpinDentry(dn)
	waiters.Wake()
	return true
}

// OpenIn reads a name of d, and inode ino if the name links to it.
func (c *Cache) OpenIn(d *Dir, ino wire.Ino, name string, then func()) {
	c.WhenKnown(d, name, func() {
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
