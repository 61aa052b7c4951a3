package cache

import (
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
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
	for _, dn := range bare {
		dn.pins++
		dn.more = &dentryExtra{}
	}
	c.readRecords(d, bare, waits.Countdown(len(bare), then))
}

// readRecords calls loaded for each dentry. It narrows a failure down to single ones.
func (c *Cache) readRecords(d *Dir, bare []*Dentry, loaded func()) {
	keys := make([]string, len(bare))
	for i, dn := range bare {
		keys[i] = dn.name + record.KeySuffix
	}
	got := map[string][]byte{}
	objio.ReadKeys(c.store, c.dirObject(d.in.Ino()), keys, got, func(e uint32) {
		if half := len(bare) / 2; e != 0 && half > 0 {
			c.readRecords(d, bare[:half], loaded)
			c.readRecords(d, bare[half:], loaded)
			return
		}
		for i, dn := range bare {
			if err := c.loadBare(dn, e, got[keys[i]]); err != nil {
				c.failed(d, damage.Entry, dn.name, err, func() { c.readRecords(d, []*Dentry{dn}, loaded) })
				continue
			}
			c.succeeded(d, damage.Entry, dn.name)
			waiters := dn.more.waiters
			dn.more = nil
			c.UnpinDentry(dn)
			waiters.Wake()
			loaded()
		}
	})
}

// loadBare caches what was read for a bare dentry.
func (c *Cache) loadBare(dn *Dentry, e uint32, val []byte) error {
	switch {
	case dn.kind != record.Primary || dn.in != nil:
		return nil
	case e != 0:
		return fmt.Errorf("errno %d", e)
	case val == nil && dn.dir.repaired:
		c.detach(dn)
		return nil
	case val == nil:
		return errors.New("its record is missing")
	}
	rec, err := record.DecodeDentry(val)
	if err != nil {
		return err
	}
	if !rec.HasInode() || rec.Ino != dn.ino {
		return fmt.Errorf("its record does not hold inode %v", dn.ino)
	}
	in := c.install(&rec)
	dn.in, in.primary, dn.indexed = in, dn, true
	dn.dir.resident++
	c.loose.remove(dn)
	c.Touch(in)
	c.host.Loaded(in)
	return nil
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
