package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// An entry is one journal record: whole new records of everything an update touched (ES5),
// and the tid of who asked for it. It is encoded when it is submitted, after the update was
// applied to the cache, so it takes no copy of anything.

// entry collects what an update touched.
type entry struct {
	record.Update
	busy bool
	cache.Change
	sess   *sessions.Session
	rest   journal.Pos // stamp of the early reply
	tables bool        // head of a segment
	sums   bool        // it only brings sums up the tree: nothing that a client is shown of the objects changes
}

// newEntry starts the entry of an update. One at a time: it is submitted in the same step.
func (r *Rank) newEntry() *entry {
	e := &r.ent
	must.Holdf(!e.busy, "an entry is open already")
	e.Reset()
	*e = entry{busy: true, Change: e.Change, Update: record.Update{Dentries: e.Dentries[:0], Headers: e.Headers[:0]}}
	e.Parts = r.coordinator.TakeFinished()
	return e
}

// by says whose request or flush this is: its tid joins the completed set in the same entry
// and counts for the watermark. rest is the stamp of the early reply.
func (e *entry) by(s *sessions.Session, tid wire.Tid, ino wire.Ino, rest journal.Pos) {
	e.sess, e.Tid, e.Ino, e.rest = s, tid, ino, rest
}

// submit journals e and stamps what it touched; the position is what effects of the update
// wait for.
func (r *Rank) submit(e *entry) journal.Pos {
	must.Holdf(e.busy && r.log.Writable(), "no entry to submit, or no journal")
	start := r.log.End()
	for _, dn := range e.Changed() {
		if dn.Kind() == record.Primary && !e.sums {
			r.noteChange(dn)
		}
	}
	e.Fill(&e.Update)
	if e.sess != nil {
		e.Session, e.Oldest = e.sess.ID(), e.sess.Done.Oldest()
	}
	if e.tables {
		e.Tables = r.tables()
	}
	pos := r.log.Commit(e.Append(r.log.Begin()), !e.sums)
	r.counts.Entries++
	r.cache.Journaled(&e.Change, start, pos)
	if e.sums {
		// Nothing is stamped: no answer shows what is new here but that to a question for sums, which
		// rests on nestState.pos; others need not wait for it.
		e.busy = false
		return pos
	}
	e.Stamp(pos, e.Session, e.rest)
	if e.sess != nil && e.Tid != 0 {
		e.sess.Complete(e.Tid, e.Ino)
		r.sessions.NoteUnsafe(e.sess, e.Tid, pos)
	}
	e.busy = false
	r.frags.Updated(&e.Change)
	return pos
}

// journalInode submits an entry with the record of in alone.
func (r *Rank) journalInode(in *cache.Inode) journal.Pos {
	e := r.newEntry()
	e.AddInode(in)
	return r.submit(e)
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
