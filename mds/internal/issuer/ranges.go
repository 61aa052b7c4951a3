package issuer

import (
	"cmp"
	"slices"

	"math"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A client writes only below the end of its journaled range (4.9), which bounds the file's size if
// the client dies. An unused range stays for a moment, so a quick reopen needs no entry.
// Rec.Ranges is copied on write, because queued replies and the journal's encoder may refer to it.

// crowdRanges is the number of ranges from which a file is crowded. Each entry of a file lists all its
// ranges, so the writers of a crowded file share entries: their ranges grow together, and their unused
// ranges end together.
const crowdRanges = 32

func crowded(in *cache.Inode) bool { return len(in.Rec.Ranges) >= crowdRanges }

// InitRange gives the creator of a file a range, which the entry of the create then includes.
func InitRange(in *cache.Inode, s *sessions.Session, want caps.Bits) {
	if in.IsReg() && want&(caps.FileWr|caps.FileBuffer) != 0 {
		setRange(in, s, 1)
	}
}

// setRange extends the range of s to whole objects that cover size bytes.
func setRange(in *cache.Inode, s *sessions.Session, size uint64) {
	unit := uint64(cmp.Or(in.Rec.ObjectSize, 4<<20))
	end := (size + unit - 1) / unit * unit
	ranges := slices.Clone(in.Rec.Ranges)
	if i := rangeIndex(in, s); i >= 0 {
		ranges[i].Max = max(ranges[i].Max, end)
	} else {
		ranges = append(ranges, record.Range{Session: s.ID(), Max: end})
	}
	in.Rec.Ranges, in.Rec.Reach = ranges, max(in.Rec.Reach, end)
	if crowded(in) {
		levelRanges(ranges)
	}
}

// levelRanges extends all ranges to the largest. A probe searches that far in any case.
func levelRanges(ranges []record.Range) {
	end := rangesEnd(ranges)
	for i := range ranges {
		ranges[i].Max = end
	}
}

func rangesEnd(ranges []record.Range) (end uint64) {
	for _, g := range ranges {
		end = max(end, g.Max)
	}
	return end
}

func rangeIndex(in *cache.Inode, s *sessions.Session) int {
	return slices.IndexFunc(in.Rec.Ranges, func(g record.Range) bool { return g.Session == s.ID() })
}

// RangeEnd returns the end of the range of s, or 0.
func RangeEnd(in *cache.Inode, s *sessions.Session) uint64 {
	if i := rangeIndex(in, s); i >= 0 {
		return in.Rec.Ranges[i].Max
	}
	return 0
}

// ensureRange reports whether s, which is about to get Fw, has a journaled range. A successor must find
// every range in use. The head of the present segment lists only those that were in use then, so an
// older one is journaled again.
func (c *Caps) ensureRange(s *sessions.Session, in *cache.Inode, rec *caps.Record) bool {
	if !c.Log.Writable() {
		return rec.MaxSize != 0
	}
	usable := rec.MaxSize != 0
	if !usable {
		rec.MaxSize = RangeEnd(in, s)
		usable = rec.MaxSize > in.Rec.Size && rec.MaxSize <= in.Rec.Reach
	}
	if !usable || c.Log.Segments() > 0 && in.Stamp.Pos() <= c.Log.LastSegment() {
		c.journalRange(s, in, rec, 2*in.Rec.Size+1)
	}
	return true
}

// growRange works during a revoke too: the write that waits for the range may hold a page that the
// revoke has to invalidate (Q-e).
func (c *Caps) growRange(s *sessions.Session, in *cache.Inode, rec *caps.Record, size uint64) {
	if !rec.Issued.Has(caps.FileWr) || size > wire.MaxFileBytes {
		return
	}
	if end := RangeEnd(in, s); size < end && end <= in.Rec.Reach { // it has grown with another range
		rec.MaxSize = end
	} else {
		c.journalRange(s, in, rec, min(2*(size+1), wire.MaxFileBytes))
	}
	c.Send(s, in, rec, wire.CapRange, 0)
}

// CoverRange gives s, which is about to get Fw, a range for all that it has buffered.
func (c *Caps) CoverRange(s *sessions.Session, in *cache.Inode, size uint64) {
	c.journalRange(s, in, c.Ensure(in, s), min(max(size, in.Rec.Size), wire.MaxFileBytes-1)+1)
}

func (c *Caps) journalRange(s *sessions.Session, in *cache.Inode, rec *caps.Record, size uint64) {
	setRange(in, s, size)
	in.EnsureFile().RangePos = c.Updates.SubmitInode(in)
	rec.MaxSize = RangeEnd(in, s)
}

// rangeStamp returns the stamp of the range that a cap shows.
func rangeStamp(in *cache.Inode, shown *wire.Cap) journal.Pos {
	if in.File() == nil || shown == nil || !shown.Pending.Has(caps.FileWr) {
		return 0
	}
	return in.File().RangePos
}

// unusedIn returns a test for the ranges of clients that cannot write.
func unusedIn(in *cache.Inode) func(record.Range) bool {
	return func(g record.Range) bool {
		rec := in.Caps.Get(g.Session)
		return (rec == nil || rec.MaxSize == 0) && !isProvisional(g)
	}
}

// PruneRanges drops the ranges of clients that cannot write, unless they bound a size probe. It
// reports whether it changed the record.
func PruneRanges(in *cache.Inode) bool {
	if probing(in) || !slices.ContainsFunc(in.Rec.Ranges, unusedIn(in)) {
		return false
	}
	in.Rec.Ranges = slices.DeleteFunc(slices.Clone(in.Rec.Ranges), unusedIn(in))
	return true
}

// TrimRanges is PruneRanges with a journal entry.
func (c *Caps) TrimRanges(in *cache.Inode) {
	// Until client replay has ended, a range that looks unused may bound a flush that was lost.
	if c.Env.State >= clustermap.RankActive && PruneRanges(in) {
		c.Updates.SubmitInode(in)
	}
}

// EndRanges is TrimRanges for a file on which nothing is issued. It includes a range whose grant was
// never sent, which a silent client would otherwise keep.
func (c *Caps) EndRanges(in *cache.Inode) {
	for _, rec := range in.Caps.All() {
		rec.MaxSize = 0
	}
	c.TrimRanges(in)
}

// lostWriter takes the place of a session in a range whose last flush will never come.
const lostWriter = math.MaxUint64

// ProbeRange recovers the size that s has left in its range. The session may live on, so the range is
// journaled as that of a dead one. A successor of this rank then repeats the probe.
// It reports whether s had a range.
func (c *Caps) ProbeRange(s *sessions.Session, in *cache.Inode) bool {
	if !in.IsReg() || RangeEnd(in, s) == 0 {
		return false
	}
	ranges := slices.Clone(in.Rec.Ranges)
	ranges[rangeIndex(in, s)].Session = lostWriter
	in.Rec.Ranges = ranges
	c.Updates.SubmitInode(in)
	c.Sizes.probe(in)
	return true
}

func (d *Deps) extend(in *cache.Inode, size uint64) {
	old := in.Rec.Size
	in.Rec.Size = max(old, size)
	d.Host.Resized(in, old)
}
