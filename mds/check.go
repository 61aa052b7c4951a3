package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// mustHold walks the invariants beside each structure. Tests run it after every step.
func (r *Rank) mustHold() {
	must.Holdf(!r.updates.Busy(), "an entry was begun and not submitted")
	must.Holdf(r.requests.Ready() == 0, "requests are ready after a step: %d", r.requests.Ready())
	r.caps.Check()
	r.subtrees.Check(r.cache)
	r.cache.Check(!r.recovery.Running())
	for _, in := range r.cache.All {
		if in.Dir() != nil {
			r.checkNest(in.Dir())
		}
	}
}

// checkNest: the header counts what the names count for, and who differs from what the
// directory above counts for it is known to.
func (r *Rank) checkNest(d *cache.Dir) {
	if r.recovery.Running() || d.Inode().IsStub() || d.Inode().IsSystem() || d.Inode().Rec.Nlink == 0 || !d.HasHeader() {
		return
	}
	in := d.Inode()
	if in.Rec.Ino != wire.RootIno && d.FragOf() == nil && d.Header.Rstat != in.Rec.Rstat() {
		must.Holdf(in.RstatDirty || slices.Contains(r.nest.seek, in.Rec.Ino), "%v holds %v, above it counts as %v, and nobody knows", in, &d.Header.Rstat, in.Rec.Rstat())
	}
	var sum record.Rstat
	for _, dn := range d.All {
		if dn.Kind() == record.Primary && dn.Inode() == nil {
			return // bare: its record is in the object
		}
		if dn.IsFrag() && dn.Inode() != nil {
			if dn.Inode().Dir() == nil || !dn.Inode().Dir().HasHeader() {
				return // not read: it is counted, and nobody knows for how much
			}
			sum.Add(dn.Inode().Dir().Header.Rstat)
			continue
		}
		if dn.Kind() == record.Null {
			continue
		}
		n := dn.Counted()
		if dn.Kind() == record.Primary {
			n.RCtime = wire.MaxTime(n.RCtime, dn.Inode().Rec.Ctime)
		}
		sum.Add(n)
		if c := dn.Charge(); c != nil && dn.Inode() != nil && !(r.env.HadOthers() && r.nest.lists(dn.Inode())) { // it may have come with its directory
			must.Holdf(dn.Inode().Rec.Rstat().RBytes == c.Bytes && dn.Inode().Rec.Backs[0] == r.subtrees.Backpointer(dn), "%v is charged at %v, which its inode does not say", dn.Inode(), dn)
		}
	}
	h := d.Header.Rstat
	if !d.Complete() {
		return
	}
	if h.RCtime.Before(sum.RCtime) {
		must.Failf("%v: changed at %v, a name at %v", in, h.RCtime, sum.RCtime)
	}
	if h.RCtime = sum.RCtime; h != sum {
		must.Failf("%v: header counts %s, its names %s", in, h.String(), sum.String())
	}
}
