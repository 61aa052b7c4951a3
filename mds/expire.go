package mds

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// Segments. Each begins with an entry that holds everything that is not in dirfrags (the
// tables), so replay may begin at any of them. The oldest may go when no directory's object
// lacks records from it.

// logHost implements mdlog.Host.
type logHost struct{ *Rank }

func (r logHost) Write(off journal.Pos, b []byte) {
	r.eff.Journal = append(r.eff.Journal, JournalWrite{off, b})
}

func (r logHost) OldestDirty() (journal.Pos, bool) {
	if len(r.cache.DirtyDirs()) == 0 {
		return 0, false
	}
	return r.cache.DirtyDirs()[0].DirtySince(), true
}

// FlushBefore starts about one piece's worth of writes. Each piece that completes calls it again.
func (r logHost) FlushBefore(pos journal.Pos) {
	atOnce := 16
	if r.subtrees.NumExports() > 0 { // clients wait, and at a busy rank each round trip is long
		atOnce = 128
	}
	dirty, end := r.cache.DirtyDirs(), r.env.StepWork()+cache.MaxFlushPiece
	for i := 0; i < min(len(dirty), atOnce) && dirty[i].DirtySince() < pos && r.env.StepWork() < end; i++ {
		r.cache.Flush(dirty[i])
	}
}

func (r logHost) FlushAll() bool {
	r.stats.PropagateAll()
	r.cache.FlushAll()
	return len(r.cache.DirtyDirs()) > 0 || r.audit.Busy()
}

func (r logHost) Expired(pos journal.Pos) { r.index.Expired(pos) }

// segmentHead opens a new segment when the last one is full: at the end of a step, so that the
// head shows nothing that an entry behind it brings, and every cut that was begun.
func (r *Rank) segmentHead() {
	if r.log.SegmentFull() {
		r.newSegment()
		r.log.ExpireSoon()
	}
}

func (r *Rank) newSegment() {
	e := r.updates.Begin()
	e.Tables = r.tables()
	for _, in := range r.ops.Truncating(r.recovery.Running()) { // replay must find the intents
		e.AddDentry(in.Primary())
	}
	r.log.StartSegment(func() journal.Pos { return r.updates.Submit(e) })
}

// stop flushes everything and trims the journal to one segment, so that the next holder has
// nothing to replay. The shell waits for state stopped, or gives up: nothing depends on it.
func (r *Rank) stop() {
	if !r.log.Writable() || r.log.Draining() {
		return
	}
	r.stats.PropagateAll()
	if !r.updates.Busy() {
		r.newSegment()
	}
	r.log.Drain(func() { r.setState(clustermap.RankStopped) })
}

// tables is the head of a segment.
func (r *Rank) tables() *record.Tables {
	t := &record.Tables{InoEnd: r.inos.Reserved(), InoMax: r.inos.Limit(), Parts: r.txns.Records()}
	t.Parts = append(t.Parts, r.sessions.Absences.Row())
	t.Parts = append(t.Parts, r.sessions.Marks.HeadRows()...)
	t.Parts = append(t.Parts, r.audit.HeadRows()...)
	t.Sessions = r.sessions.Records()
	t.Owing = append(append(r.stats.Pending(), r.caps.Sizes.Uncertain()...), r.mover.Files()...)
	for _, m := range r.subtrees.Sorted() {
		t.Moves = append(t.Moves, m.Subtree)
	}
	return t
}
