package mdlog

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

// Limits bound the journal's length.
type Limits struct {
	SegmentBytes, Segments int
	SpaceLow               bool // free expired bytes without waiting for their whole object
}

type segment struct {
	start   journal.Mark
	headEnd journal.Pos // 0 for a replayed segment
}

type expiry struct {
	segments []segment
	start    journal.Pos // as the stored header has it
	target   journal.Pos // segments before this expire, however few there are
	due      bool
	writing  bool // the header
	drained  func()
	unstored *journal.Header // what this writer has put off while the metadata is unconfirmed
}

// Start returns where a replay would begin.
func (l *Log) Start() journal.Pos { return l.start }

// Segments counts the segments that have not expired.
func (l *Log) Segments() int { return len(l.segments) }

// LastSegment returns where the current segment begins.
func (l *Log) LastSegment() journal.Pos { return l.segments[len(l.segments)-1].start.Pos }

// Size returns the bytes that have not expired.
func (l *Log) Size() uint64 {
	if l.w == nil || len(l.segments) == 0 {
		return 0
	}
	return uint64(l.End() - l.segments[0].start.Pos)
}

// The eighths of the journal's budget that updates may fill. Deletions get most, because dirfrag
// writes may be waiting for space.
const (
	UpdateEighths = 6
	LightEighths  = 7 // for a client that adds little
	DeleteEighths = 8
)

// OverBudget reports whether updates that may fill so many eighths must wait for expiry.
func (l *Log) OverBudget(eighths uint64) bool {
	limit := l.maxBytes() / 8 * eighths
	return limit > 0 && l.Size() > limit && len(l.segments) > l.Limits().Segments
}

func (l *Log) maxBytes() uint64 { return l.cfg.MaxBytes * uint64(l.stretch()) }

// ReplayedHead records that a replayed entry began a segment.
func (l *Log) ReplayedHead(at journal.Mark) { l.segments = append(l.segments, segment{start: at}) }

// StartSegment begins a segment with the entry that commitHead commits.
func (l *Log) StartSegment(commitHead func() journal.Pos) {
	start := l.w.Mark()
	l.segments = append(l.segments, segment{start, commitHead()})
}

// SegmentFull reports whether a new segment is due. However large the heads are, they take at most
// half of the journal.
func (l *Log) SegmentFull() bool {
	if l.w == nil || len(l.segments) == 0 {
		return false
	}
	s := l.segments[len(l.segments)-1]
	return l.End()-s.headEnd >= max(journal.Pos(l.Limits().SegmentBytes), s.headEnd-s.start.Pos)
}

// ExpireSoon makes the next ExpireIfDue look for work.
func (l *Log) ExpireSoon() { l.due = true }

// ExpireBefore asks for the expiry of all segments that end at or before pos.
func (l *Log) ExpireBefore(pos journal.Pos) { l.target, l.due = max(l.target, pos), true }

// ExpireIfDue is called at the end of each step.
func (l *Log) ExpireIfDue() {
	if l.due {
		l.due = false
		l.Expire()
	}
}

// Expire flushes the changes in surplus segments, and drops the segments that have none left.
func (l *Log) Expire() {
	if l.w == nil || len(l.segments) == 0 {
		return
	}
	n := l.surplus(l.Limits().Segments)
	if n > 0 {
		l.host.FlushBefore(l.segments[n].start.Pos)
	}
	if l.writing || l.storeHeaderOnceConfirmed() {
		return
	}
	if l.Draining() {
		n = l.surplus(1)
	}
	oldest, dirty := l.host.OldestDirty()
	free := 0
	for ; free < n; free++ {
		if next := l.segments[free+1]; dirty && next.start.Pos > oldest || next.headEnd > l.durable {
			break
		}
	}
	if free == 0 {
		l.continueDrain()
		return
	}
	l.writing, l.unstored = true, nil
	start := l.segments[free].start
	l.writeHeader(journal.Header{Expire: start, Inc: l.w.Incarnation(), Start: l.firstWrite, Durable: l.durable}, func() {
		l.freeBefore(start.Pos)
		l.writing, l.start, l.segments = false, start.Pos, l.segments[free:]
		l.host.Expired(start.Pos)
		l.Expire()
	})
}

// storeHeaderOnceConfirmed reports whether it has begun to write. fsck tells by the header that a rank has run.
func (l *Log) storeHeaderOnceConfirmed() bool {
	if _, unconfirmed := l.env.AwaitedOSD(); unconfirmed || l.unstored == nil {
		return false
	}
	h := *l.unstored
	l.writing, l.unstored = true, nil
	l.writeHeader(h, func() {
		l.writing = false
		l.Expire()
	})
	return true
}

// surplus counts the segments that should expire if keep may stay. One step can write a segment of
// any length, so their bytes count too.
func (l *Log) surplus(keep int) int {
	n := max(0, len(l.segments)-keep)
	tooLong := func() bool {
		return l.cfg.MaxBytes > 0 && uint64(l.End()-l.segments[n].start.Pos) > l.maxBytes()/2
	}
	for n+1 < len(l.segments) && (l.segments[n+1].start.Pos <= l.target || tooLong()) {
		n++
	}
	return n
}

// freeBefore removes the objects before pos. A single object can exceed the OSDs' reserve, so when
// space is low it also frees the expired part of the next one.
func (l *Log) freeBefore(pos journal.Pos) {
	first, end := journal.Trimmable(l.start, pos)
	for i := first; i < end; i++ {
		l.store.Do(0, l.location().DataObject(i), []wire.ObjOp{{Kind: wire.ObjRemove}}, objio.Ignore) // may be gone
	}
	const block = 4096
	n := uint64(pos) % journal.ObjectBytes / block * block
	if n == 0 || !l.Limits().SpaceLow {
		return
	}
	obj := l.location().DataObject(uint64(pos) / journal.ObjectBytes)
	l.store.Do(0, obj, []wire.ObjOp{{Kind: wire.ObjZero, Len: n}}, func(e uint32, _ []wire.ObjResult) {
		if e != 0 && e != objio.NotFound {
			l.env.Warnf("free the expired part of %v: errno %d", obj, e)
		}
	})
}

// leftoverBatch is how many objects removeLeftovers tries at once.
const leftoverBatch = 32

// removeLeftovers removes the objects before index end, which a rank leaves if it stops between
// storing a header and freeBefore. It goes back until a whole batch is absent.
func (l *Log) removeLeftovers(end uint64) {
	first := end - min(end, leftoverBatch)
	waiting, found := end-first, false
	for i := first; i < end; i++ {
		l.store.Do(0, l.location().DataObject(i), []wire.ObjOp{{Kind: wire.ObjRemove}}, func(e uint32, _ []wire.ObjResult) {
			if e != 0 && e != objio.NotFound {
				l.env.Warnf("remove %v: errno %d", l.location().DataObject(i), e)
			}
			found = found || e == 0
			if waiting--; waiting == 0 && found {
				l.removeLeftovers(first)
			}
		})
	}
}

// Drain flushes everything, expires all segments but the last, and then calls done.
func (l *Log) Drain(done func()) {
	l.drained = done
	l.host.FlushAll()
	l.continueDrain()
}

// Draining reports whether a Drain is in progress.
func (l *Log) Draining() bool { return l.drained != nil }

func (l *Log) continueDrain() {
	if done := l.drained; done != nil && !l.writing && !l.host.FlushAll() && len(l.segments) == 1 {
		l.drained = nil
		done()
	}
}
