package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// mustHold walks the whole cache: the invariants beside each structure. Tests run it after
// every step, and it is half of their time: what it says of a broken one is put together then only.
func (r *Rank) mustHold() {
	must.Holdf(!r.ent.busy, "an entry was begun and not submitted")
	must.Holdf(len(r.ready) == 0, "requests are ready after a step: %v", r.ready)
	r.mustHoldCaps()
	r.mustHoldMoves()
	dentries := 0
	for ino, in := range r.inodes {
		if in.rec.Ino != ino || in.dead {
			must.Failf("%v is filed under %v", in, ino)
		}
		must.Holdf(in.home != nil || in == r.base || in.stub, "%v has no home", in)
		if in.home != nil {
			must.Holdf(in.home.in == in && in.home.kind == record.Primary && !in.home.dead, "%v: home %v leads elsewhere", in, in.home)
			must.Holdf(in.home.dir.in.rec.Ino != ino, "%v is its own parent", in)
		}
		must.Holdf(in.rec.Nlink != 0 || in.home == nil || in.home.dir.in == r.inodes[r.strayIno(in)], "%v has nlink 0 outside of strays", in)
		for _, rem := range in.remotes() {
			must.Holdf(rem.in == in && rem.kind == record.Remote && !rem.dead, "%v: remote %v leads elsewhere", in, rem)
		}
		if in.dir != nil {
			dentries += r.checkDir(in.dir)
		}
	}
	must.Holdf(dentries == r.numDentries, "%d dentries, %d counted", dentries, r.numDentries)
	for i, d := range r.dirtyDirs {
		must.Holdf(d.isDirty && !d.in.dead, "%v is listed as dirty", d.in)
		must.Holdf(i == 0 || r.dirtyDirs[i-1].since <= d.since, "dirty directories out of order")
	}
}

func (r *Rank) checkDir(d *dir) int {
	present, subdirs, resident := 0, 0, 0
	for name, dn := range d.names {
		if dn.name != name || dn.dir != d || dn.dead {
			must.Failf("%v is filed under %q", dn, name)
		}
		if dn.kind == record.Null {
			must.Holdf(dn.in == nil && dn.ino == 0, "null %v leads somewhere", dn)
			continue
		}
		present++
		if dn.typ == record.ModeDir && !dn.isFrag() {
			subdirs++
		}
		got, has := d.order.Get(dn)
		must.Holdf(has && got == dn, "%v is not in order", dn)
		if dn.version > d.hdr.Version {
			must.Failf("%v version %d, directory %d", dn, dn.version, d.hdr.Version)
		}
		if dn.kind == record.Primary {
			must.Holdf(dn.in != nil || !dn.dirty, "%v is dirty and bare", dn)
			must.Holdf(dn.in == nil || dn.in.home == dn && !dn.in.dead, "home %v: its inode lives elsewhere", dn)
			if dn.in != nil {
				resident++
			} else {
				must.Holdf(r.inodes[dn.ino] == nil || r.inodes[dn.ino].stub, "%v is bare, its inode is cached", dn)
			}
		}
		if dn.in != nil && dn.in.rec.Ino != dn.ino {
			must.Failf("%v leads to %v, says %v", dn, dn.in, dn.ino)
		}
	}
	must.Holdf(d.resident == resident, "%v: %d resident inodes, %d counted", d.in, resident, d.resident)
	must.Holdf(d.order.Len() == present, "%v: %d names, %d in order", d.in, present, d.order.Len())
	r.checkNest(d)
	if d.complete && r.replay == nil && r.checkFrags(d, &present, &subdirs) {
		must.Holdf(d.hdr.Entries == uint64(present), "%v: %d names, header says %d", d.in, present, d.hdr.Entries)
		if d.in.rec.Nlink != 0 && !d.in.isSystem() {
			must.Holdf(d.hdr.Subdirs == uint64(subdirs), "%v: %d subdirectories, header says %d", d.in, subdirs, d.hdr.Subdirs)
		}
	}
	for _, dn := range d.dirty {
		must.Holdf(dn.dir != d || dn.dirty && !dn.dead, "%v is listed as dirty", dn)
	}
	return len(d.names)
}

// checkFrags takes in what the fragments of d hold; false: one of them is not in the cache.
func (r *Rank) checkFrags(d *dir, present, subdirs *int) bool {
	must.Holdf(int(d.hdr.Frags) == len(d.frags), "%v: %d fragments, header says %d", d.in, len(d.frags), d.hdr.Frags)
	*present -= len(d.frags)
	away := 0
	for _, f := range d.frags {
		if f.away() || f.in != nil && f.in.moving {
			away++
		}
	}
	must.Holdf(d.away == away, "%v: %d fragments are another rank's or about to be, %d counted", d.in, away, d.away)
	for i, f := range d.frags {
		must.Holdf(i == 0 || d.frags[i-1].hash < f.hash, "%v: fragments out of order", d.in)
		if f.away() {
			continue // the header counts what is here
		}
		if f.in == nil || f.in.dir == nil || !f.in.dir.loaded {
			return false
		}
		at := f.in.dir
		must.Holdf(at.of == d && at.hdr.Of == d.in.ino(), "%v is a fragment of %v, and does not know", f, d.in)
		*present += int(at.hdr.Entries)
		*subdirs += int(at.hdr.Subdirs)
		at.order.Ascend(func(dn *dentry) bool {
			must.Holdf(d.hdr.From == at.in.ino() || d.owner(dn.hash) == f, "%v is not where it belongs", dn)
			if want := hashName(dn.name); dn.hash>>fragShift != want>>fragShift {
				must.Failf("%v: cookie %#x, its name wants %#x", dn, dn.hash, want)
			}
			return true
		})
	}
	return true
}

// checkNest: the header counts what the names count for, and who differs from what the
// directory above counts for it is known to.
func (r *Rank) checkNest(d *dir) {
	if r.replay != nil || d.in.stub || d.in.isSystem() || d.in.rec.Nlink == 0 || !d.loaded {
		return
	}
	in := d.in
	if in.rec.Ino != wire.RootIno && d.of == nil && d.hdr.Rstat != in.rec.Rstat() {
		must.Holdf(in.owes || slices.Contains(r.nest.seek, in.rec.Ino), "%v holds %v, above it counts as %v, and nobody knows", in, &d.hdr.Rstat, in.rec.Rstat())
	}
	var sum record.Rstat
	for _, dn := range d.names {
		if dn.kind == record.Primary && dn.in == nil {
			return // bare: its record is in the object
		}
		if dn.isFrag() && dn.in != nil {
			if dn.in.dir == nil || !dn.in.dir.loaded {
				return // not read: it is counted, and nobody knows for how much
			}
			sum.Add(dn.in.dir.hdr.Rstat)
			continue
		}
		if dn.kind == record.Null {
			continue
		}
		n := dn.counted()
		if dn.kind == record.Primary {
			n.RCtime = wire.MaxTime(n.RCtime, dn.in.rec.Ctime)
		}
		sum.Add(n)
		if c := dn.charge(); c != nil && dn.in != nil && !(r.hadOthers() && r.nest.lists(dn.in)) { // it may have come with its directory
			must.Holdf(dn.in.rec.Rstat().RBytes == c.Bytes && dn.in.rec.Backs[0] == dn.back(), "%v is charged at %v, which its inode does not say", dn.in, dn)
		}
	}
	h := d.hdr.Rstat
	if !d.complete {
		return
	}
	if h.RCtime.Before(sum.RCtime) {
		must.Failf("%v: changed at %v, a name at %v", in, h.RCtime, sum.RCtime)
	}
	if h.RCtime = sum.RCtime; h != sum {
		must.Failf("%v: header counts %s, its names %s", in, h.String(), sum.String())
	}
}
