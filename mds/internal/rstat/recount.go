package rstat

import (
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// sumOf returns what the header of d must count for its cached dentries. It reports false if an inode,
// or the header of a fragment, is not cached.
func sumOf(d *cache.Dir) (sum record.Rstat, cached bool) {
	in := d.Inode()
	sum = record.Rstat{RChange: d.Header.RChange, RCtime: d.Header.RCtime, RXattrBytes: in.Rec.Charge().XattrBytes}
	if d.Counts() {
		sum.Owners = OwnShare(in)
	}
	for _, dn := range d.All {
		switch child := dn.Inode(); {
		case dn.IsNull():
		case dn.Kind() == record.Primary && (child == nil || dn.IsFrag() && !hasHeader(child)):
			return sum, false
		case dn.IsFrag() && child != nil:
			sum.Add(child.Dir().Stored().Rstat)
		case dn.Kind() == record.Primary:
			sum.Add(dn.Counted())
			sum.Add(record.Rstat{RCtime: child.Rec.Ctime})
		default:
			sum.Add(dn.Counted())
		}
	}
	return sum, true
}

// Recount derives the counts and statistics of a repaired dirfrag from its entries. All of them must be
// cached with their inodes, and its fragments with their headers. The caller journals the header.
func (s *Tracker) Recount(d *cache.Dir) {
	h := &d.Header
	if dn := d.Inode().Primary(); h.OwnerMode == owners.Off && dn != nil && dn.Dir().Counts() {
		h.OwnerMode = owners.Inner
	}
	h.Entries, h.Subdirs = 0, 0
	for dn := range d.Ascend {
		switch {
		case dn.IsForeignFrag():
		case dn.IsFrag():
			frag := dn.Inode().Dir().Header
			h.Entries, h.Subdirs = h.Entries+frag.Entries, h.Subdirs+frag.Subdirs
		case dn.Type() == record.ModeDir:
			h.Entries, h.Subdirs = h.Entries+1, h.Subdirs+1
		default:
			h.Entries++
		}
	}
	s.d.Env.Work(d.Len())
	if sum, cached := sumOf(d); cached {
		d.Replace(d.Stored().Rstat, sum)
	}
	s.MarkDirty(d.Whole().Inode())
}
