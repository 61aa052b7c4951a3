package cache

import (
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Check panics unless the cache's invariants hold; with counts, also those of headers. Tests
// spend half their time here, so messages are only built on failure.
func (c *Cache) Check(counts bool) {
	dentries := 0
	for ino, in := range c.inodes {
		if in.Rec.Ino != ino || in.dropped {
			must.Failf("%v is filed under %v", in, ino)
		}
		must.Holdf(in.primary != nil || in == c.base || in.stub, "%v has no primary dentry", in)
		if in.primary != nil {
			must.Holdf(in.primary.in == in && in.primary.kind == record.Primary && !in.primary.dropped, "%v: primary dentry %v leads elsewhere", in, in.primary)
			must.Holdf(in.primary.dir.in.Rec.Ino != ino, "%v is its own parent", in)
		}
		must.Holdf(in.Rec.Nlink != 0 || in.primary == nil || in.primary.dir.in == c.inodes[wire.StrayDir(c.cfg.Rank, int(ino%wire.SystemShards))], "%v has nlink 0 outside of strays", in)
		for _, rem := range in.remotes() {
			must.Holdf(rem.in == in && rem.kind == record.Remote && !rem.dropped, "%v: remote %v leads elsewhere", in, rem)
		}
		if in.dir != nil {
			dentries += c.checkDir(in.dir, counts)
		}
	}
	must.Holdf(dentries == c.dentries, "%d dentries, %d counted", dentries, c.dentries)
	for i, d := range c.dirty {
		must.Holdf(d.dirty && !d.in.dropped, "%v is listed as dirty", d.in)
		must.Holdf(i == 0 || c.dirty[i-1].since <= d.since, "dirty directories out of order")
	}
}

func (c *Cache) checkDir(d *Dir, counts bool) int {
	present, subdirs, resident := 0, 0, 0
	for name, dn := range d.names {
		if dn.name != name || dn.dir != d || dn.dropped {
			must.Failf("%v is filed under %q", dn, name)
		}
		if dn.kind == record.Null {
			must.Holdf(dn.in == nil && dn.ino == 0, "null %v leads somewhere", dn)
			continue
		}
		present++
		if dn.typ == record.ModeDir && !dn.IsFrag() {
			subdirs++
		}
		got, has := d.order.Get(dn)
		must.Holdf(has && got == dn, "%v is not in order", dn)
		if dn.version > d.Header.Version {
			must.Failf("%v version %d, directory %d", dn, dn.version, d.Header.Version)
		}
		if dn.kind == record.Primary {
			must.Holdf(dn.in != nil || !dn.dirty, "%v is dirty and bare", dn)
			must.Holdf(dn.in == nil || dn.in.primary == dn && !dn.in.dropped, "primary dentry %v: its inode lives elsewhere", dn)
			if dn.in != nil {
				resident++
			} else {
				must.Holdf(c.Inode(dn.ino) == nil || c.Inode(dn.ino).stub, "%v is bare, its inode is cached", dn)
			}
		}
		if dn.in != nil && dn.in.Rec.Ino != dn.ino {
			must.Failf("%v leads to %v, says %v", dn, dn.in, dn.ino)
		}
	}
	must.Holdf(d.resident == resident, "%v: %d resident inodes, %d counted", d.in, resident, d.resident)
	must.Holdf(d.order.Len() == present, "%v: %d names, %d in order", d.in, present, d.order.Len())
	if d.complete && counts && c.checkFrags(d, &present, &subdirs) {
		must.Holdf(d.Header.Entries == uint64(present), "%v: %d names, header says %d", d.in, present, d.Header.Entries)
		if d.in.Rec.Nlink != 0 && !d.in.IsSystem() {
			must.Holdf(d.Header.Subdirs == uint64(subdirs), "%v: %d subdirectories, header says %d", d.in, subdirs, d.Header.Subdirs)
		}
	}
	for _, dn := range d.changed {
		must.Holdf(dn.dir != d || dn.dirty && !dn.dropped, "%v is listed as dirty", dn)
	}
	return len(d.names)
}

// checkFrags adds up the fragments of d. It returns false if one is not cached.
func (c *Cache) checkFrags(d *Dir, present, subdirs *int) bool {
	must.Holdf(int(d.Header.Frags) == len(d.frags), "%v: %d fragments, header says %d", d.in, len(d.frags), d.Header.Frags)
	*present -= len(d.frags)
	away := 0
	for _, f := range d.frags {
		if f.IsForeignFrag() || f.in != nil && f.in.Frozen {
			away++
		}
	}
	must.Holdf(d.foreign == away, "%v: %d fragments are another rank's or about to be, %d counted", d.in, away, d.foreign)
	for i, f := range d.frags {
		must.Holdf(i == 0 || d.frags[i-1].cookie < f.cookie, "%v: fragments out of order", d.in)
		if f.IsForeignFrag() {
			continue
		}
		if f.in == nil || f.in.dir == nil || !f.in.dir.hasHeader {
			return false
		}
		at := f.in.dir
		must.Holdf(at.of == d && at.Header.Of == d.in.Ino(), "%v is a fragment of %v, and does not know", f, d.in)
		*present += int(at.Header.Entries)
		*subdirs += int(at.Header.Subdirs)
		at.order.Ascend(func(dn *Dentry) bool {
			must.Holdf(d.Header.From == at.in.Ino() || d.FragFor(dn.cookie) == f, "%v is not where it belongs", dn)
			if want := Cookie(dn.name); dn.cookie>>FragShift != want>>FragShift {
				must.Failf("%v: cookie %#x, its name wants %#x", dn, dn.cookie, want)
			}
			return true
		})
	}
	return true
}
