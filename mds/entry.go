package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

type entry = update.Entry

// submitBy submits the entry of a session's request or flush. The tid joins the completed set in
// the same entry and counts for the safe watermark.
func (r *Rank) submitBy(e *entry, s *sessions.Session, tid wire.Tid, ino wire.Ino, replyStamp journal.Pos) journal.Pos {
	if s == r.self {
		return r.updates.Submit(e)
	}
	e.Session, e.Oldest, e.Tid, e.Ino, e.ReplyStamp = s.ID(), s.Done.Oldest(), tid, ino, replyStamp
	pos := r.updates.Submit(e)
	if tid != 0 {
		s.Complete(tid, ino)
		r.sessions.NoteUnsafe(s, tid, pos)
	}
	return pos
}

// tables is the head of a segment.
func (r *Rank) tables() *record.Tables {
	t := &record.Tables{InoEnd: r.inos.Reserved(), InoMax: r.inos.Limit(), Parts: r.openParts()}
	t.Sessions = r.sessions.Records()
	for _, in := range r.nest.owing {
		t.Owing = append(t.Owing, in.Ino())
	}
	t.Owing = slices.Concat(t.Owing, r.nest.seek, r.nest.held, r.nest.told)
	if !r.fault(FaultHeadNoMoves) {
		for _, m := range r.subtrees.Sorted() {
			t.Moves = append(t.Moves, m.Subtree)
		}
	}
	return t
}
