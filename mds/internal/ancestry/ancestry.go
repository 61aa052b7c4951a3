// Package ancestry follows the path from an inode to the root across ranks. Each rank reports its
// segment: from the inode up to the first directory whose dentry another rank has. Nothing is
// locked, so the result describes a recent moment.
package ancestry

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// MaxSegments limits a walk. No path that a client can name has as many.
	MaxSegments  = 1024
	maxRedirects = 4 // in a row; then the directory is taken to be migrating
	timeoutNs    = 1e9
	pauseNs      = 20e6
)

// Walker asks and answers ancestor queries.
type Walker struct {
	*subtree.Locator
	Log   *mdlog.Log
	Peers *output.Peers
	// Replicated answers Within from the replicas of other ranks' directories, if they suffice.
	Replicated func(ino, top wire.Ino) (within, known bool)

	waiting []request.Ref
}

// Segment is one rank's part of a path.
type Segment struct {
	Rank wire.Rank
	wire.Ascent
}

type question struct {
	rank      wire.Rank
	ino, look wire.Ino
}

// walk is the state of one request.
type walk struct {
	answers  map[question]wire.Climbed
	asked    question
	query    *wire.Climb // nil: none is outstanding
	deadline int64
}

// Forget drops the answers that a request has collected.
func Forget(q *request.Request) { *request.State[walk](q) = walk{} }

func failed(e errno.Code, at wire.Rank) wire.Climbed { return wire.Climbed{Errno: uint32(e), At: at} }

// Local returns this rank's segment above in, which ends early at directory look. If stub is not
// nil, that ancestor must be read first.
func (w *Walker) Local(in *cache.Inode, look wire.Ino) (c wire.Climbed, stub *cache.Inode) {
	walk := w.Subtrees.Walk()
	walk.Exact = look != 0
	for ; in != nil && !in.IsSystem(); in = in.Parent() {
		in = walk.Visit(in)
		switch row := w.Subtrees.Get(in.Ino()); {
		case in.Ino() == look:
			return wire.Climbed{Met: true}, nil
		case in.IsStub() && in.Primary() == nil:
			return c, in
		case row.Is(record.Importing):
			return failed(errno.EAGAIN, 0), nil
		case row.Is(record.Imported):
			return wire.Climbed{Up: row.Parent, At: row.Rank}, nil
		}
	}
	return c, nil
}

// Trace walks from ino, which rank at is thought to have, until it meets look or the root. It parks
// q for each answer. EAGAIN means that a directory on the path is migrating.
func (w *Walker) Trace(q *request.Request, at wire.Rank, ino, look wire.Ino) (path []Segment, met bool, e errno.Code) {
	return w.trace(q, question{at, ino, look}, false)
}

func (w *Walker) trace(q *request.Request, next question, useReplicas bool) (path []Segment, met bool, e errno.Code) {
	for redirects := 0; len(path) < MaxSegments; {
		if useReplicas && next.rank != w.Env.Rank {
			if within, known := w.Replicated(next.ino, next.look); known {
				return path, within, errno.OK
			}
		}
		c := w.segment(q, next)
		switch e := errno.Code(c.Errno); {
		case e == errno.EXDEV && c.At == wire.NoRank:
			return path, false, errno.ESTALE
		case e == errno.EXDEV && (c.At == next.rank || redirects == maxRedirects):
			return path, false, errno.EAGAIN
		case e == errno.EXDEV:
			next.rank, redirects = c.At, redirects+1
			continue
		case e != errno.OK:
			return path, false, e
		}
		path = append(path, Segment{next.rank, wire.Ascent{From: next.ino, Up: c.Up, Look: next.look}})
		if c.Up == 0 {
			return path, c.Met, errno.OK
		}
		next.rank, next.ino, redirects = c.At, c.Up, 0
	}
	return path, false, errno.EXDEV
}

// Within returns OK if in has a link at or below directory top, and ESTALE if not.
func (w *Walker) Within(q *request.Request, in *cache.Inode, top wire.Ino) errno.Code {
	links := in.Rec.AllBacks()
	if len(in.Rec.Backs) == 0 {
		links = slices.Values([]record.Backpointer{{Dir: in.Ino()}})
	}
	for link := range links {
		switch _, met, e := w.trace(q, question{w.Env.Rank, link.Dir, top}, true); {
		case met || e == errno.Parked:
			return e
		case e == errno.EAGAIN:
			Forget(q)
			return q.ParkUntil(w.Env.Now+pauseNs, request.WaitAncestors)
		}
	}
	return errno.ESTALE
}

// segment answers one question. The answer's Errno may be Parked.
func (w *Walker) segment(q *request.Request, x question) wire.Climbed {
	s := request.State[walk](q)
	if s.answers == nil {
		s.answers = map[question]wire.Climbed{}
	}
	if c, known := s.answers[x]; known {
		return c
	}
	if x.rank != w.Env.Rank {
		return failed(w.ask(q, s, x), 0)
	}
	if in := w.Cache.Inode(x.ino); in != nil && (!in.IsStub() || in.Primary() != nil) {
		c, stub := w.Local(in, x.look)
		if stub != nil {
			return failed(q.Find(stub.Ino()), 0)
		}
		return c
	}
	if row := w.Subtrees.Get(x.ino); row.Is(record.Exported) {
		return failed(errno.EXDEV, row.Rank)
	}
	if e := q.Find(x.ino); e != errno.ESTALE {
		return failed(e, 0)
	}
	s.answers[x] = failed(errno.EXDEV, q.FoundAt(x.ino)) // q remembers only its last search
	return s.answers[x]
}

// ask sends a query, and repeats it: the other rank may drop a directory with those waiting for it.
func (w *Walker) ask(q *request.Request, s *walk, x question) errno.Code {
	if w.Env.Absent(x.rank) {
		return errno.EAGAIN
	}
	if s.query == nil || s.asked != x {
		s.asked, s.query, s.deadline = x, &wire.Climb{ID: w.Env.NewID(), Ino: x.ino, Look: x.look}, 0
		w.waiting = slices.DeleteFunc(w.waiting, func(r request.Ref) bool { return !r.Alive() || r.Request == q })
		w.waiting = append(w.waiting, q.Ref())
	}
	if w.Env.Now >= s.deadline {
		s.deadline = w.Env.Now + timeoutNs
		w.Peers.Send(x.rank, 0, s.query)
	}
	return q.ParkUntil(s.deadline, request.WaitAncestors)
}

func (w *Walker) outstanding(yield func(request.Ref, *walk) bool) {
	for _, q := range w.waiting {
		if !q.Alive() {
			continue
		}
		if s := request.State[walk](q.Request); s.query != nil && !yield(q, s) {
			return
		}
	}
}

// PeerUp repeats the queries to a rank.
func (w *Walker) PeerUp(rank wire.Rank) {
	for _, s := range w.outstanding {
		if s.asked.rank == rank {
			w.Peers.Send(rank, 0, s.query)
		}
	}
}

// Blockers names the rank whose answer q awaits, if any.
func Blockers(q *request.Request) []waits.Blocker {
	if s := request.State[walk](q); s.query != nil && q.Reason == request.WaitAncestors {
		return waits.Rank(s.asked.rank, "to say what is above ino %v", s.asked.ino)
	}
	return nil
}

// OnAnswer takes another rank's segment.
func (w *Walker) OnAnswer(m *wire.Climbed) {
	for q, s := range w.outstanding {
		if s.query.ID == m.ID {
			s.answers[s.asked], s.query = *m, nil
			q.Wake()
		}
	}
}

// OnQuery answers another rank.
func (w *Walker) OnQuery(from wire.Rank, m *wire.Climb) {
	answer := func(c wire.Climbed) {
		c.ID, c.Ino, c.Look = m.ID, m.Ino, m.Look
		w.Peers.Send(from, w.Log.End(), &c)
	}
	w.Locate(m.Ino, func(p subtree.Place) {
		switch c, stub := w.Local(p.Inode, m.Look); {
		case p.Undecided != nil:
			answer(failed(errno.EAGAIN, 0))
		case p.Inode == nil:
			answer(failed(errno.EXDEV, p.Rank))
		case !p.Inode.IsDir():
			answer(failed(errno.ENOTDIR, 0))
		case stub == nil:
			answer(c)
		default:
			w.Open(stub.Ino(), func(in *cache.Inode) {
				if in == nil || p.Inode.Dropped() {
					answer(failed(errno.EAGAIN, 0))
				} else {
					w.OnQuery(from, m)
				}
			})
		}
	})
}
