package ops

import (
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// truncate removes the data of a file that has shrunk (4.15). The setattr's entry has the intent:
// the new size, and CutFrom, up to which objects may exist. A second entry clears it when they are
// gone, and a replay that finds it starts over. Meanwhile the request holds iversion, and ifile in
// xlockdone, so that nobody can write where data will be removed.
func (s *Server) truncate(q *request.Request) errno.Code {
	ifile := &q.In.Lock[cache.LockFile]
	q.Locks.Rest(s.Requests.Engine, ifile)
	q.Locks.ReleaseBut(s.Requests.Engine, ifile)
	s.removeData(q.In, false, q.Finish)
	return errno.Detached
}

func (s *Server) removeData(in *cache.Inode, replayed bool, done func()) {
	in.Pin()
	s.Truncator.Start(in, in.Rec.CutFrom, replayed, func() {
		in.Rec.CutFrom, in.Rec.Reach = 0, in.Rec.Size
		s.Updates.SubmitInode(in)
		s.Cache.Unpin(in)
		s.Strays.Consider(in)
		done()
	})
}

// Truncating lists the files whose intent a segment head must repeat. In recovery that includes
// those that RedoTruncations has yet to start.
func (s *Server) Truncating(recovering bool) (list []*cache.Inode) {
	if !recovering {
		return s.Truncator.Files()
	}
	for _, in := range s.Cache.Recovering() {
		if in.Rec.CutFrom != 0 && in.Primary() != nil {
			list = append(list, in)
		}
	}
	return list
}

// RedoTruncations finishes the replayed ones before any client may use the files, and calls done.
// One that fails goes on afterwards, and keeps only its own file out of service.
func (s *Server) RedoTruncations(done func()) {
	files := s.Truncating(true)
	ended := waits.Countdown(len(files), done)
	for _, in := range files {
		stuck := func() bool { return s.Env.Damage.Has(in.Ino(), damage.Data) }
		finished := s.Env.Damage.OrWhen(stuck, ended)
		s.removeData(in, true, func() {
			if s.Env.Active() { // it was stuck, and its caps were held back
				s.Caps.Refresh(in)
			}
			finished()
		})
	}
}

// Holder names the OSDs if o holds its locks for a truncation.
func (s *Server) Holder(o locker.Owner) []waits.Blocker {
	for _, q := range s.Requests.Detached() {
		if q.Op == wire.OpSetattr && q.Locks.Owner == o {
			return waits.OSDs(q.Ino, "the truncation of ino %v by %s",
				q.Ino, q.Session.Mount())
		}
	}
	return nil
}
