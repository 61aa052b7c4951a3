package issuer

import (
	"cmp"
	"slices"

	"math"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A client writes only below the end of its journaled range (4.9), which bounds the file's size if
// the client dies. An unused range stays until the inode's next entry, so reopening needs no entry.
// Rec.Ranges is copied on write, because queued replies and the journal's encoder may refer to it.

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

// ensureRange reports whether s, which is about to get Fw, has a journaled range.
func (c *Caps) ensureRange(s *sessions.Session, in *cache.Inode, rec *caps.Record) bool {
	if rec.MaxSize == 0 && c.Log.Writable() {
		if rec.MaxSize = RangeEnd(in, s); rec.MaxSize <= in.Rec.Size || rec.MaxSize > in.Rec.Reach {
			c.journalRange(s, in, rec, 2*in.Rec.Size+1)
		}
	}
	return rec.MaxSize != 0
}

// growRange works during a revoke too: the write that waits for the range may hold a page that the
// revoke has to invalidate (Q-e).
func (c *Caps) growRange(s *sessions.Session, in *cache.Inode, rec *caps.Record, size uint64) {
	if rec.Issued.Has(caps.FileWr) && size <= wire.MaxFileBytes {
		c.journalRange(s, in, rec, min(2*(size+1), wire.MaxFileBytes))
		c.Send(s, in, rec, wire.CapRange, 0)
	}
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

// PruneRanges drops the ranges of clients that cannot write, unless they bound a size probe. It
// reports whether it changed the record.
func PruneRanges(in *cache.Inode) bool {
	unused := func(g record.Range) bool {
		rec := in.Caps.Get(g.Session)
		return rec == nil || rec.MaxSize == 0
	}
	if probing(in) || !slices.ContainsFunc(in.Rec.Ranges, unused) {
		return false
	}
	in.Rec.Ranges = slices.DeleteFunc(slices.Clone(in.Rec.Ranges), unused)
	return true
}

// TrimRanges is PruneRanges with a journal entry.
func (c *Caps) TrimRanges(in *cache.Inode) {
	if PruneRanges(in) {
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
func (c *Caps) ProbeRange(s *sessions.Session, in *cache.Inode) {
	if !in.IsReg() || RangeEnd(in, s) == 0 {
		return
	}
	ranges := slices.Clone(in.Rec.Ranges)
	ranges[rangeIndex(in, s)].Session = lostWriter
	in.Rec.Ranges = ranges
	c.Updates.SubmitInode(in)
	c.Sizes.probe(in)
}

func (d *Deps) extend(in *cache.Inode, size uint64) {
	old := in.Rec.Size
	in.Rec.Size = max(old, size)
	d.Host.Resized(in, old)
}

// Sizes recovers the size of a file whose writer died without a flush (R1), by probing the objects in
// its range. Meanwhile ifile is not readable. The probe carries the barrier, so no write of the
// fenced client can land after it.
type Sizes struct {
	*Deps
	probes int
	idle   func() // nil until it is known which sessions have survived
}

func probing(in *cache.Inode) bool { return in.File() != nil && in.File().Probing }

// Check starts a job that probes the cached files after reconnect, and then calls done. A file that
// can leave the cache does, so that its probe waits until it is used.
func (z *Sizes) Check(done func()) {
	z.idle = func() {}
	z.Cache.RecoverWriters(func(session uint64) bool { return z.Sessions.Get(session) == nil })
	z.Env.Do(env.Each(z.Cache.Recovering(), func(in *cache.Inode) {
		if !in.Dropped() && in.Primary() != nil && slices.ContainsFunc(in.Rec.Ranges, z.orphaned) && !z.Cache.Evict(in) {
			z.probe(in)
			z.Refresh(in)
		}
	}, done))
}

// WhenIdle follows Check. It calls idle whenever no probe is left.
func (z *Sizes) WhenIdle(idle func()) {
	z.idle = idle
	if z.probes == 0 {
		idle()
	}
}

// Loaded checks an inode that was read. Its writer may have died with an earlier holder of the rank.
func (z *Sizes) Loaded(in *cache.Inode) {
	if z.idle != nil && slices.ContainsFunc(in.Rec.Ranges, z.orphaned) {
		z.probe(in)
	}
}

func (z *Sizes) orphaned(g record.Range) bool { return z.Sessions.Get(g.Session) == nil }

// claimForWriter lets an evicted writer come back to a file that it had to itself (K3).
func (z *Sizes) claimForWriter(in *cache.Inode) {
	if g := in.Rec.Ranges; len(g) == 1 && !slices.ContainsFunc(in.Caps.All(), func(rec *caps.Record) bool {
		return rec.Client != g[0].Session && (rec.Issued|rec.Wanted)&dataCaps != 0
	}) {
		z.Sessions.Claim(z.Sessions.ReclaimStateOf(g[0].Session), in.Ino(), sessions.Data)
	}
}

// recoverMtime shows that the data may have changed. A dead writer need not have written anything, so
// a time that was set by hand stays unless the file has grown. TimeSeq then rises in its place.
func (z *Sizes) recoverMtime(in *cache.Inode, size uint64) {
	v := &in.Rec
	explicit := v.TimeSeq > 0 && v.Mtime != v.Ctime
	written := size > v.Size || !explicit && slices.ContainsFunc(v.Ranges, z.orphaned)
	if written && v.Mtime.Before(z.Env.Wall) {
		v.Mtime = z.Env.Wall
	} else {
		v.TimeSeq++
	}
}

// probeMapping follows the death of a client without Fw. It may have written back mapped pages, whose
// time it could only have flushed with that cap.
func (z *Sizes) probeMapping(s *sessions.Session, in *cache.Inode, rec *caps.Record) {
	if in.IsReg() && rec.Mapped && KnowsSnapshots(s) {
		PruneRanges(in) // an unused one would move the mtime
		z.probe(in)
	}
}

func (z *Sizes) probe(in *cache.Inode) {
	f := in.EnsureFile()
	// A writer that was fenced during a probe may have written to objects that it had passed.
	f.ProbeAgain = f.Probing
	if f.Probing || in.Purging {
		return
	}
	in.SetProbing(true)
	z.probes++
	in.Pin()
	z.claimForWriter(in)
	var limit uint64
	for _, g := range in.Rec.Ranges {
		limit = max(limit, g.Max)
	}
	truncSeq := in.Rec.TruncSeq
	z.Host.ProbeSize(in, limit, func(size uint64) {
		in.SetProbing(false)
		z.probes--
		if f.ProbeAgain {
			z.probe(in)
			z.Cache.Unpin(in)
			return
		}
		z.recoverMtime(in, size)
		if in.Rec.TruncSeq == truncSeq {
			in.Rec.Sparse = in.Rec.Sparse || size > in.Rec.Size // the writer may have left holes
			z.extend(in, size)
		}
		in.Rec.Ctime = wire.MaxTime(in.Rec.Ctime, z.Env.Wall)
		in.Rec.Ranges = slices.DeleteFunc(slices.Clone(in.Rec.Ranges), z.orphaned)
		e := z.Updates.Begin()
		e.AddEdit(in) // the writer may have overwritten data
		z.Updates.Submit(e)
		z.Cache.Unpin(in)
		z.Host.Released(in)
		z.Refresh(in)
		if z.probes == 0 && z.idle != nil {
			z.idle()
		}
	})
}
