package rstat

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// A hard-linked file is charged to one link, but an edit changes every directory that has a link.
// The edit sets the inode's Edited flag, which is cleared once all those directories have counted it.

const (
	maxEdits = 64 // files whose links are visited at a time
	linkWork = 16 // units for a visit, which journals an entry
)

// edits is the queue of such files. The first maxEdits are in progress.
type edits struct {
	queue []*edit
	byIno map[wire.Ino]*edit
	seq   uint64
	retry timer.Timer
}

// edit visits the links of one file in turn.
type edit struct {
	ino     wire.Ino
	seq     uint64
	nextSeq uint64 // if not 0, the file has changed since the visits began

	started bool
	change  uint64               // of the inode at that time
	links   []record.Backpointer // left to visit, one for each directory
	waiting bool                 // for a read, a thaw or another rank
	paused  bool                 // until edits.retry
	report  *report              // to that rank
}

func (q *edits) running() []*edit { return q.queue[:min(len(q.queue), maxEdits)] }

func (q *edits) pending() []wire.Ino { return slices.Sorted(maps.Keys(q.byIno)) }

// queueEdit does nothing unless the flag is set.
func (s *Tracker) queueEdit(in *cache.Inode) {
	q := &s.edits
	switch e := q.byIno[in.Ino()]; {
	case !in.Rec.Edited():
	case e == nil:
		q.seq++
		e = &edit{ino: in.Ino(), seq: q.seq}
		q.queue, q.byIno[e.ino] = append(q.queue, e), e
		s.d.Env.StepSoon()
	case e.started && e.nextSeq == 0 && e.change != in.Rec.Change:
		q.seq++
		e.nextSeq = q.seq
	}
}

func (s *Tracker) runEdits() {
	q, turn := &s.edits, s.d.Env.Turn()
	if q.retry.Due(s.d.Env.Now) {
		s.d.Env.Timers.Stop(&q.retry)
		for _, e := range q.running() {
			e.paused = false
		}
	}
	for {
		i := slices.IndexFunc(q.running(), func(e *edit) bool { return !e.waiting && !e.paused })
		if i < 0 || !turn.Next() {
			return
		}
		e := q.queue[i]
		e.waiting = true
		s.d.Env.Work(linkWork)
		if len(e.links) > 0 {
			s.visit(e)
		} else {
			s.d.Open(e.ino, func(in *cache.Inode) { s.startOrEnd(e, in) })
		}
	}
}

// resume lets runEdits continue e.
func (s *Tracker) resume(e *edit) {
	e.waiting, e.report = false, nil
	s.d.Env.StepSoon()
}

func (s *Tracker) startOrEnd(e *edit, in *cache.Inode) {
	s.resume(e)
	switch {
	case in == nil || in.Primary() == nil || in.IsStray() || !in.Rec.Edited():
	case !e.started:
		e.started, e.change, e.links = true, in.Rec.Change, s.onePerDir(in)
		return
	case e.change == in.Rec.Change:
		in.Rec.SetEdited(false)
		s.commit(in.Primary())
	case e.nextSeq != 0:
		*e = edit{ino: e.ino, seq: e.nextSeq}
		return
	default:
		s.MarkDirty(in)
	}
	q := &s.edits
	i := slices.Index(q.running(), e)
	copy(q.queue[1:], q.queue[:i]) // cheaper than moving the whole backlog
	q.queue[0], q.queue = nil, q.queue[1:]
	delete(q.byIno, e.ino)
}

func (s *Tracker) onePerDir(in *cache.Inode) (links []record.Backpointer) {
	seen, all := map[wire.Ino]bool{}, s.InSnapshots(in)
	for link := range in.Rec.AllBacks() {
		s.d.Env.Work(1)
		if all || !seen[link.Dir] {
			seen[link.Dir], links = true, append(links, link)
		}
	}
	return links
}

// visit skips a link that is gone, because its removal has changed the directory.
func (s *Tracker) visit(e *edit) {
	s.findLink(e.links[0], func(d *cache.Dir, rank wire.Rank) {
		switch {
		case d == nil && rank != wire.NoRank:
			s.reportEdit(e, rank, 0)
			return
		case d == nil:
		case s.d.Subtrees.FrozenBy(d.Inode()) != nil:
			s.d.Subtrees.FrozenBy(d.Inode()).Wait(func() { s.resume(e) })
			return
		default:
			s.countEdit(d.Lookup(e.links[0].Name), e.ino)
		}
		e.links = e.links[1:]
		s.resume(e)
	})
}

// countEdit counts a change in the directory of dn, if that is a link to the file.
func (s *Tracker) countEdit(dn *cache.Dentry, file wire.Ino) {
	if dn != nil && dn.Kind() == record.Remote && dn.Ino() == file {
		s.LinkEdited(dn)
		s.MixedFormats = false
		s.CountChange(dn.Dir())
		e := s.d.Updates.BeginUnstamped()
		e.AddHeader(dn.Dir())
		if s.InSnapshots(dn.Dir().Inode()) {
			e.AddDentry(dn) // a diff finds the file by the rewritten entry
		}
		s.pos = s.d.Updates.Submit(e)
	}
}

func (s *Tracker) reportEdit(e *edit, to wire.Rank, redirects int) {
	m := &wire.Charge{Seq: s.d.Env.NewID(), Ino: e.ino, Dir: e.links[0].Dir, Name: e.links[0].Name, Edited: true}
	e.report = &report{to: to, file: m, redirects: redirects}
	s.d.Peers.Send(to, s.d.Log.End(), m)
}

func (s *Tracker) onEditAck(m *wire.Charged) {
	switch e := s.edits.byIno[m.Charge.Ino]; {
	case e == nil || e.report == nil || *e.report.file != m.Charge:
	case m.At == wire.NoRank:
		e.links = e.links[1:]
		s.resume(e)
	case m.At != s.d.Env.Rank && e.report.redirects < maxRedirects:
		s.reportEdit(e, m.At, e.report.redirects+1)
	default: // the directory is moving
		s.pause(e)
	}
}

func (s *Tracker) pause(e *edit) {
	e.waiting, e.paused, e.report = false, true, nil
	s.d.Env.Timers.Advance(&s.edits.retry, s.d.Env.Now+TimeoutNs/16)
}

// awaitEdits waits for those that are queued at this moment.
func (t *Task) awaitEdits() func() bool {
	q := &t.s.edits
	mark := q.seq
	return func() bool {
		first := q.queue[:min(len(q.queue), maxEdits+1)] // the others are newer than the last of these
		return !slices.ContainsFunc(first, func(e *edit) bool { return e.seq <= mark })
	}
}
