package cache

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// recovering lets a recovery examine the inodes that may need it. It must not visit the clean files
// of a standby's cache: merely touching a million of them takes a quarter of a second.
type recovering struct {
	tracking bool
	recovery []*Inode            // from the unexpired journal, or added since
	writers  map[wire.Ino]uint64 // clean files with write ranges: their session, or 0 for several
}

// BeginRecovery follows the last replayed entry.
func (c *Cache) BeginRecovery() {
	c.tracking = true
	for _, d := range c.dirty {
		c.recovery = append(c.recovery, d.in)
		for _, dn := range d.changed {
			if dn.kind == record.Primary {
				c.recovery = append(c.recovery, dn.in)
			}
		}
	}
}

// Recovering lists the inodes that were replayed or have been cached since.
func (c *Cache) Recovering() []*Inode {
	type keyed struct { // the sort would otherwise miss the processor's cache at each comparison
		ino wire.Ino
		in  *Inode
	}
	list := make([]keyed, 0, len(c.recovery))
	for _, in := range c.recovery {
		if !in.dropped {
			list = append(list, keyed{in.Ino(), in})
		}
	}
	slices.SortFunc(list, func(a, b keyed) int { return cmp.Compare(a.ino, b.ino) })
	c.recovery = c.recovery[:0]
	for _, k := range slices.Compact(list) {
		c.recovery = append(c.recovery, k.in)
	}
	return slices.Clone(c.recovery)
}

// RecoverWriters adds to them the clean files in which a session that is gone may have a range.
func (c *Cache) RecoverWriters(gone func(session uint64) bool) {
	for ino, session := range c.writers {
		if gone(session) && c.inodes[ino] != nil {
			c.recovery = append(c.recovery, c.inodes[ino])
		}
	}
}

// EndRecovery lets the replayed inodes be trimmed.
func (c *Cache) EndRecovery() {
	for _, in := range c.Recovering() {
		c.Touch(in)
	}
	c.recovering = recovering{}
}

// Dirs lists the cached directories that match, by number.
func (c *Cache) Dirs(match func(*Inode) bool) (list []*Inode) {
	for _, in := range c.dirs {
		if match(in) {
			list = append(list, in)
		}
	}
	slices.SortFunc(list, byIno)
	return list
}

func byIno(a, b *Inode) int { return cmp.Compare(a.Ino(), b.Ino()) }
