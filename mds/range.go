package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Write ranges (4.9). A client writes only below its journaled range, so after its death the
// true size is known to be no larger. A range outlives its use in the record until the next
// entry of the inode: reopening for write then costs no entry.

// openWaits reports whether an open waits for caps of in.
func openWaits(in *cache.Inode) bool { return in.File() != nil && len(in.File().Opens) > 0 }

func roundUp(n, unit uint64) uint64 {
	if unit == 0 {
		unit = 4 << 20
	}
	return (n + unit - 1) / unit * unit
}

// rangeForNew puts the range of the creator into the record of a new file, so that it rides
// in the create's own entry.
func (r *Rank) rangeForNew(in *cache.Inode, s *sessions.Session, want caps.Bits) {
	if s == nil || !in.IsReg() || want&(caps.FileWr|caps.FileBuffer) == 0 {
		return
	}
	r.setRange(in, s, roundUp(1, uint64(in.Rec.ObjectSize)))
}

func (r *Rank) setRange(in *cache.Inode, s *sessions.Session, top uint64) {
	// A new slice: queued replies and the journal's encoder may still look at the old one.
	out := make([]record.Range, 0, len(in.Rec.Ranges)+1)
	found := false
	for _, g := range in.Rec.Ranges {
		if g.Session == s.ID() {
			g.Max, found = max(g.Max, top), true
		}
		out = append(out, g)
	}
	if !found {
		out = append(out, record.Range{Session: s.ID(), Max: top})
	}
	in.Rec.Ranges = out
	in.Rec.Reach = max(in.Rec.Reach, top)
}

func rangeEnd(in *cache.Inode, s *sessions.Session) uint64 {
	for _, g := range in.Rec.Ranges {
		if g.Session == s.ID() {
			return g.Max
		}
	}
	return 0
}

// rangeOf makes sure that s, about to get w, has a journaled range.
func (r *Rank) rangeOf(in *cache.Inode, s *sessions.Session, rec *caps.Record) bool {
	if rec.MaxSize != 0 {
		return true
	}
	if !r.log.Writable() {
		return false
	}
	old := rangeEnd(in, s)
	if old == 0 || old <= in.Rec.Size || old > in.Rec.Reach {
		r.journalRange(in, s, roundUp(2*in.Rec.Size+1, uint64(in.Rec.ObjectSize)))
	}
	rec.MaxSize = rangeEnd(in, s)
	return true
}

// growRange answers a wish for more, also while a REVOKE is open: a WRITE that waits for it
// may own a page that the revoke's invalidation needs (Q-e).
func (r *Rank) growRange(s *sessions.Session, in *cache.Inode, rec *caps.Record, wish uint64) {
	if rec.Issued&caps.FileWr == 0 || wish > wire.MaxFileBytes {
		return
	}
	r.journalRange(in, s, roundUp(min(2*(wish+1), wire.MaxFileBytes), uint64(in.Rec.ObjectSize)))
	rec.MaxSize = rangeEnd(in, s)
	r.sendCap(s, in, rec, wire.CapRange, 0, false)
}

func (r *Rank) journalRange(in *cache.Inode, s *sessions.Session, top uint64) {
	r.setRange(in, s, top)
	in.EnsureFile().RangePos = r.updates.SubmitInode(in)
}

// rangeStamp is what a message that shows a range waits for.
func rangeStamp(in *cache.Inode) journal.Pos {
	if in.File() == nil {
		return 0
	}
	return in.File().RangePos
}

// tidyRanges drops the ranges of those who cannot write any more from the record; the entry
// that follows makes it durable.
func (r *Rank) tidyRanges(in *cache.Inode) {
	if in.File() != nil && in.File().Probing {
		return // the ranges of the dead bound the probe
	}
	gone := func(g record.Range) bool {
		rec := in.Caps.Get(g.Session)
		return rec == nil || rec.MaxSize == 0
	}
	if slices.ContainsFunc(in.Rec.Ranges, gone) {
		in.Rec.Ranges = slices.DeleteFunc(slices.Clone(in.Rec.Ranges), gone)
	}
}
