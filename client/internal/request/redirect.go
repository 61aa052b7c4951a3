package request

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// Everything in this file needs an exclusive operation.

// After MaxHops redirects a directory is migrating, or a map is old. The request then pauses.
const (
	MaxHops  = 4
	HopPause = 50 * time.Millisecond
)

// OnRedirect sends a request to the rank that from names. from has not run it, and never will.
func (s *Sender) OnRedirect(from *session.Session, m *wire.Redirect) {
	cl := from.TakeBack(m.Tid)
	if cl == nil || m.Rank < 0 || m.Rank >= wire.MaxRanks {
		return
	}
	to, ino := s.Sessions.With(m.Rank), cl.Req.Ino
	switch in := s.Inodes.Directory(m.Ino); {
	case in == nil:
	case m.Frag != nil:
		in.AsDir().Parts.Learn(*m.Frag, m.Rank)
		s.Inodes.IndexParts(in)
		ino = m.Frag.Ino
	case in.Ino == m.Ino:
		s.HeardAt(in, to)
	case to == in.At: // the part is back with its directory
		in.Dir.Parts.Find(m.Ino).Gone, ino = true, in.Ino
	default:
		in.Dir.Parts.Find(m.Ino).Rank = m.Rank
	}
	s.hop(Of(cl), to, ino)
}

// OnParted takes a redirect that lists all parts of the directory.
func (s *Sender) OnParted(from *session.Session, m *wire.Parted) {
	if in := s.Inodes.Get(m.Redirect.Ino); in != nil {
		in.AsDir().Parts.LearnAll(m.Parts)
		s.Inodes.IndexParts(in)
	}
	s.OnRedirect(from, &m.Redirect)
}

// RetryAtHome sends a call that got ESTALE for a part to the rank of its directory. It reports false
// for any other call.
func (s *Sender) RetryAtHome(cl *Call) bool {
	dir := s.Inodes.PartOf(cl.Req.Ino)
	if dir == nil || cl.Abandoned {
		return false
	}
	dir.Dir.Parts.Find(cl.Req.Ino).Gone = true
	s.hop(cl, dir.At, dir.Ino)
	return true
}

// Restart sends a call again. If the rank is gone it goes to rank 0, which always exists.
func (s *Sender) Restart(cl *Call, to *session.Session, ino wire.Ino) {
	if to.Gone() {
		to = s.Sessions.With(0)
	}
	s.StartOn(cl, s.Inodes.Directory(ino), to, ino)
}

func (s *Sender) hop(cl *Call, to *session.Session, ino wire.Ino) {
	if cl.hops++; cl.hops <= MaxHops && !to.Gone() {
		s.Restart(cl, to, ino)
		return
	}
	cl.hops = 0
	life := s.Sessions.Life
	time.AfterFunc(HopPause, func() {
		defer s.Env.BeginExclusive(nil).End()
		switch r := cl.Req; {
		case op.Fired(s.Env.Closed):
		case life != s.Sessions.Life && (r.Op.Mutates() || r.Op == wire.OpSetlk || r.Op == wire.OpOpen):
			cl.Fail(op.ErrLost)
		default:
			s.Restart(cl, to, ino)
		}
	})
}
