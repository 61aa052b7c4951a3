package twophase

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Part is this rank's share of another rank's transaction. The host's type for it embeds Part.
type Part struct {
	Coordinator wire.Rank
	Request     *wire.Prepare

	state   partState
	pos     journal.Pos // of the "prepared" record
	found   wire.Lead
	path    string
	audited wire.Audited
	waiters waits.List
}

type partState uint8

const (
	locking  partState = iota
	prepared           // journaled, with its locks held
	inDoubt            // replayed: journaled, without locks
	redoing            // replayed and committed: it takes its locks again
)

func (p *Part) base() *Part { return p }

// Prepared reports whether the part is journaled, so that only the coordinator can abort it.
func (p *Part) Prepared() bool { return p.state != locking }

// Redo reports whether the part was replayed and is known to be committed.
func (p *Part) Redo() bool { return p.state == redoing }

// Path returns the destination directory, for display.
func (p *Part) Path() string { return p.path }

func (p *Part) record(s record.TransactionState) record.Transaction {
	rec := record.Transaction{State: s, By: p.Coordinator, ID: p.Request.ID}
	if s == record.Prepared {
		var err error
		rec.Part, err = wire.Append(nil, withoutContents(*p.Request))
		must.NoErr(err, "encode transaction %d of mds.%d", rec.ID, rec.By)
	}
	return rec
}

// withoutContents drops conditions that only the vote needs. Version 0.3.0 could not replay them.
func withoutContents(m wire.Prepare) *wire.Prepare {
	m.Inodes = slices.Clone(m.Inodes)
	for i := range m.Inodes {
		m.Inodes[i].Contents = nil
	}
	return &m
}

// Work is a pointer to a type that embeds Part.
type Work interface{ base() *Part }

// Host applies parts to the namespace.
type Host[W Work] interface {
	New() W
	// Lock starts to lock and check a part, and calls Participant.Locked or Refuse.
	Lock(w W)
	// Journal submits an entry with rec alone.
	Journal(rec record.Transaction) journal.Pos
	// Apply makes the part's changes and submits them in one entry with rec.
	Apply(w W, rec record.Transaction) journal.Pos
	// Unlock ends a part that holds or awaits its locks, unless it is a redo.
	Unlock(w W)
}

// Participant holds a rank's parts: at most one for each transaction in progress elsewhere.
type Participant[W Work] struct {
	host  Host[W]
	out   Sender
	log   Journal
	parts []W
	woken waits.List
}

// NewParticipant returns a participant without parts.
func NewParticipant[W Work](host Host[W], out Sender, log Journal) *Participant[W] {
	return &Participant[W]{host: host, out: out, log: log}
}

// Parts lists the parts, oldest first. The caller must not change the list.
func (t *Participant[W]) Parts() []W { return t.parts }

func (t *Participant[W]) find(by wire.Rank, id uint64) int {
	return slices.IndexFunc(t.parts, func(w W) bool { return w.base().Coordinator == by && w.base().Request.ID == id })
}

func (t *Participant[W]) add(p Part) W {
	w := t.host.New()
	*w.base() = p
	t.parts = append(t.parts, w)
	return w
}

func (t *Participant[W]) remove(by wire.Rank, id uint64) {
	if i := t.find(by, id); i >= 0 {
		t.woken = append(t.woken, t.parts[i].base().waiters...)
		t.parts = slices.Delete(t.parts, i, i+1)
	}
}

// OnPrepare takes a request, which may be a duplicate.
func (t *Participant[W]) OnPrepare(from wire.Rank, m *wire.Prepare) {
	if i := t.find(from, m.ID); i < 0 {
		t.host.Lock(t.add(Part{Coordinator: from, Request: m}))
	} else if p := t.parts[i].base(); p.Prepared() {
		t.vote(p)
	}
}

// Locked votes for a part that holds its locks and can be applied. A redo is applied at once.
func (t *Participant[W]) Locked(w W, vote wire.Prepared) {
	p := w.base()
	if p.Redo() {
		t.apply(w)
		return
	}
	p.pos = t.host.Journal(p.record(record.Prepared))
	p.state = prepared
	p.found = vote.Found
	p.path, p.audited = vote.Path, vote.Audited
	t.vote(p)
}

// Refuse votes against a part that is not prepared, and forgets it.
func (t *Participant[W]) Refuse(w W, no *wire.Prepared) {
	p := w.base()
	no.ID = p.Request.ID
	t.remove(p.Coordinator, no.ID)
	t.out.Send(p.Coordinator, t.log.End(), no)
}

func (t *Participant[W]) vote(p *Part) {
	m := &wire.Prepared{ID: p.Request.ID, Found: p.found, Path: p.path, Audited: p.audited, Asks: p.state == inDoubt}
	t.out.Send(p.Coordinator, p.pos, m)
}

// Resend repeats the votes that a coordinator has not answered; with NoRank, all votes.
func (t *Participant[W]) Resend(to wire.Rank) {
	for _, w := range t.parts {
		if p := w.base(); to == wire.NoRank || p.Coordinator == to && p.Prepared() && !p.Redo() {
			t.vote(p)
		}
	}
}

// OnDecided commits or aborts a part. It reports whether the part had been applied before. A Prepare
// for it that is locking, or still queued, is a duplicate then.
func (t *Participant[W]) OnDecided(from wire.Rank, m *wire.Decided) (applied bool) {
	applied = m.Do
	if i := t.find(from, m.ID); i >= 0 {
		w, p := t.parts[i], t.parts[i].base()
		switch applied = m.Do && !p.Prepared(); {
		case p.Redo():
		case !m.Do || applied:
			t.abort(w)
		case p.state == inDoubt:
			p.state, p.path = redoing, m.Path
			t.host.Lock(w)
		default:
			p.path = m.Path
			t.apply(w)
			t.host.Unlock(w)
		}
	}
	if applied {
		t.out.Send(from, t.log.End(), &wire.PartDone{ID: m.ID}) // its entry may not be durable yet
	}
	return applied
}

func (t *Participant[W]) apply(w W) {
	p := w.base()
	t.remove(p.Coordinator, p.Request.ID)
	t.out.Send(p.Coordinator, t.host.Apply(w, p.record(record.Finished)), &wire.PartDone{ID: p.Request.ID})
}

func (t *Participant[W]) abort(w W) {
	p := w.base()
	t.remove(p.Coordinator, p.Request.ID)
	if p.Prepared() {
		t.host.Journal(p.record(record.Finished))
	}
	if p.state != inDoubt {
		t.host.Unlock(w)
	}
}

// AbortFrom aborts the undecided parts of the coordinators that gone selects.
func (t *Participant[W]) AbortFrom(gone func(wire.Rank) bool) {
	for _, w := range slices.Clone(t.parts) {
		if p := w.base(); gone(p.Coordinator) && !p.Redo() {
			t.abort(w)
		}
	}
}

// AfterLinking reports whether a prepared part changes the links of ino, and if so runs fn after
// it. Other ranks may learn of the commit first, and send messages that assume it.
func (t *Participant[W]) AfterLinking(ino wire.Ino, fn func()) bool {
	links := func(n wire.NameChange) bool { return n.Now.Ino == ino }
	changes := func(c wire.InodeChange) bool { return c.Ino == ino }
	return t.after(fn, func(m *wire.Prepare) bool {
		return slices.ContainsFunc(m.Names, links) || slices.ContainsFunc(m.Inodes, changes)
	})
}

// AfterCommit does so for the prepared part with this ID.
func (t *Participant[W]) AfterCommit(id uint64, fn func()) bool {
	return t.after(fn, func(m *wire.Prepare) bool { return m.ID == id })
}

func (t *Participant[W]) after(fn func(), match func(*wire.Prepare) bool) bool {
	for _, w := range t.parts {
		if p := w.base(); p.Prepared() && match(p.Request) {
			p.waiters.Wait(fn)
			return true
		}
	}
	return false
}

// Undecided returns a function that lists the coordinators of the parts that are prepared at this
// moment and have not ended by then.
func (t *Participant[W]) Undecided() func() []wire.Rank {
	prepared := map[*Part]bool{}
	for _, w := range t.parts {
		prepared[w.base()] = w.base().Prepared()
	}
	return func() (ranks []wire.Rank) {
		for _, w := range t.parts {
			if prepared[w.base()] {
				ranks = append(ranks, w.base().Coordinator)
			}
		}
		return ranks
	}
}

// RunWaiters runs the waiters of the parts that have ended, and reports whether there were any.
func (t *Participant[W]) RunWaiters() bool {
	ran := len(t.woken) > 0
	t.woken.Wake()
	return ran
}

// Records returns the open records for a segment head.
func (t *Participant[W]) Records() (list []record.Transaction) {
	for _, w := range t.parts {
		if p := w.base(); p.Prepared() {
			list = append(list, p.record(record.Prepared))
		}
	}
	return list
}

// Replay takes any transaction record of the journal.
func (t *Participant[W]) Replay(rec *record.Transaction) error {
	t.remove(rec.By, rec.ID)
	switch rec.State {
	case record.Finished, record.Committed:
	case record.Prepared:
		m := &wire.Prepare{}
		if err := wire.Unmarshal(rec.Part, m); err != nil {
			return fmt.Errorf("mds: part %d of mds.%d: %w", rec.ID, rec.By, err)
		}
		t.add(Part{Coordinator: rec.By, Request: m, state: inDoubt})
	default:
		return fmt.Errorf("mds: part %d of mds.%d: state %d", rec.ID, rec.By, rec.State)
	}
	return nil
}
