package issuer

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Sizes recovers the size of a file whose writer died without a flush (R1), by probing the objects in
// its range. Meanwhile ifile is not readable. The probe carries the barrier, so no write of the
// fenced client can land after it.
type Sizes struct {
	*Deps
	probes   int
	movedAt  int64      // when a probe last began or ended
	replayed []wire.Ino // sorted: the files with ranges that the journal has shown, until the rank is active
	idle     func()     // nil until it is known which sessions have survived

	provisional map[wire.Ino]bool // files with such a range; no more than the dead writers had open
}

func probing(in *cache.Inode) bool { return in.File() != nil && in.File().Probing }

// Replayed follows the last entry of the journal.
func (z *Sizes) Replayed() {
	for _, in := range z.Cache.Recovering() {
		if len(in.Rec.Ranges) > 0 {
			z.replayed = append(z.replayed, in.Ino())
		}
	}
}

// Uncertain lists the files that may have more data than their stored size says, for a segment head. A
// successor reads them before it takes a snapshot or reports statistics, and that starts their probes.
func (z *Sizes) Uncertain() []wire.Ino {
	list := slices.Concat(z.replayed, slices.Sorted(maps.Keys(z.provisional)))
	for _, in := range z.Cache.Writable() {
		if len(in.Rec.Ranges) > 0 {
			list = append(list, in.Ino())
		}
	}
	return list
}

// Advancing reports whether probes are running, and one has begun or ended within the given time.
func (z *Sizes) Advancing(withinNs int64) bool { return z.probes > 0 && z.Env.Now-z.movedAt < withinNs }

// Check starts a job that probes the cached files after reconnect, and then calls done. A file that the
// journal has not shown leaves the cache if it can, so that the failover does not wait for its probe.
func (z *Sizes) Check(done func()) {
	z.idle = func() {}
	z.Cache.RecoverWriters(func(session uint64) bool { return z.Sessions.Get(session) == nil })
	z.Env.Do(env.Each(z.Cache.Recovering(), func(in *cache.Inode) {
		if in.Dropped() || in.Primary() == nil || !slices.ContainsFunc(in.Rec.Ranges, z.orphaned) {
			return
		}
		if _, replayed := slices.BinarySearch(z.replayed, in.Ino()); replayed || !z.Cache.Evict(in) {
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

// noteWriters follows the probe of a file. What its dead writers may have stored counts as a change,
// which leaves only their own claims standing (K3).
func (z *Sizes) noteWriters(in *cache.Inode, written bool) {
	absences := &z.Sessions.Absences
	var barriers []wire.Epoch
	for _, g := range in.Rec.Ranges {
		if !z.orphaned(g) {
			continue
		}
		a := absences.Of(g.Session)
		barriers = append(barriers, absences.BarrierOf(a))
		if a != nil && a.Fence != 0 {
			in.Rec.NoteAbandoned(a.Fence)
		}
		if a != nil && in.IsStray() {
			absences.Keep(in, g.Session)
		} else if a != nil && a.Heir == 0 {
			z.Host.Abandoned(a.Mount, in)
		}
	}
	if written && len(barriers) > 0 {
		in.Rec.ChangedAt(slices.Min(barriers))
	}
	for _, g := range in.Rec.Ranges {
		absences.NoteWriter(in, g.Session)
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
		if a := z.Sessions.Absences.Of(s.ID()); a != nil && a.Fence != 0 {
			in.Rec.NoteAbandoned(a.Fence)
		}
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
	z.movedAt = z.Env.Now
	in.Pin()
	truncSeq, certain := in.Rec.TruncSeq, z.dataConfirmed()
	z.Host.ProbeSize(in, rangesEnd(in.Rec.Ranges), func(size uint64) {
		in.SetProbing(false)
		z.probes--
		z.movedAt = z.Env.Now
		if f.ProbeAgain || !certain && z.dataConfirmed() {
			z.probe(in)
			z.Cache.Unpin(in)
			return
		}
		if in.Rec.TruncSeq != truncSeq {
			size = in.Rec.Size
		}
		z.store(in, size, z.dataConfirmed())
		z.Cache.Unpin(in)
		z.Host.Released(in)
		z.Refresh(in)
		if z.probes == 0 && z.idle != nil {
			z.idle()
		}
	})
}

// store journals the result of a probe.
func (z *Sizes) store(in *cache.Inode, size uint64, certain bool) {
	v := &in.Rec
	if size <= v.Size && slices.ContainsFunc(v.Ranges, isProvisional) && !z.hasDeadWriters(in) { // it has found nothing new
		z.endRanges(in, certain)
		if certain {
			z.Updates.SubmitInode(in)
		}
		return
	}
	empty := max(size, v.Size) == 0 // nothing can have been written
	z.noteWriters(in, !empty)
	e := z.Updates.Begin()
	if empty {
		e.AddInode(in)
	} else {
		z.recoverMtime(in, size)
		v.Sparse = v.Sparse || size > v.Size // the writer may have left holes
		z.extend(in, size)
		v.Ctime = wire.MaxTime(v.Ctime, z.Env.Wall)
		e.AddEdit(in) // the writer may have overwritten data
	}
	z.endRanges(in, certain)
	z.Updates.Submit(e)
}
