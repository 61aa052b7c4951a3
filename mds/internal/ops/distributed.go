package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// What operations wait for if other ranks have fragments or descendants of their directory.
const (
	waitFragStats = "other ranks report their fragments of the directory"
	waitRstats    = "recursive statistics are being gathered"
	waitInherit   = "other ranks take over what new entries inherit"
)

// peerWork is a request's state for those waits.
type peerWork struct {
	rstats *rstat.Task
	push   *replica.Push

	awaitedMap bool
}

// lockFragStats names the lock under which the counts and times of all fragments of q.In are known.
func (s *Server) lockFragStats(q *request.Request) errno.Code {
	l, ready := s.Replicas.FragStats.ReadLock(q.In)
	if !ready {
		s.Replicas.FragStats.Wait(q.In, q.Waker())
		return q.Park(waitFragStats)
	}
	q.Locks.Rd(l)
	return errno.OK
}

// gatherRstats parks q until the statistics of q.In include all that was acknowledged before it.
func (s *Server) gatherRstats(q *request.Request) errno.Code {
	w := request.State[peerWork](q)
	if w.rstats == nil {
		w.rstats = s.Stats.Read(q.In.Ino(), q.Waker())
	}
	if !w.rstats.Done() {
		return q.Park(waitRstats)
	}
	return errno.OK
}

// CommitAttrs journals the changed attributes of q.In.
func (s *Server) CommitAttrs(q *request.Request) { s.commitAttrs(q, s.Updates.Begin()) }

func (s *Server) commitAttrs(q *request.Request, ent *update.Entry) {
	in := q.In
	in.Rec.Ctime = wire.NextCtime(in.Rec.Ctime, s.Env.Wall)
	ent.AddEdit(in)
	if in.IsDir() && q.Op == wire.OpSetattr {
		ent.AddHeader(in.Dir())
	}
	q.Commit(ent, in.Ino())
}

// ReplyAttrs replies once all ranks with fragments of q.In have its attributes.
func (s *Server) ReplyAttrs(q *request.Request) errno.Code {
	if !s.Replicas.FragStats.Distributed(q.In) {
		return q.ReplyInode(q.In)
	}
	push := s.Replicas.Attrs.Push(q.In, setsMtime(q), q.Waker())
	request.State[peerWork](q).push = push
	if push == nil {
		return q.ReplyInode(q.In)
	}
	return q.Suspend(waitInherit, func() errno.Code {
		if !push.Done() {
			return errno.Parked
		}
		return q.ReplyInode(q.In)
	})
}

// unfinished repeats ReplyAttrs for a change that was journaled, but not answered, before a failover.
func (s *Server) unfinished(m *wire.Request, ino wire.Ino) request.Op {
	in, setsAttrs := s.Cache.Inode(ino), m.Op == wire.OpSetattr || m.Op == wire.OpSetxattr || m.Op == wire.OpRmxattr
	if !setsAttrs || m.Flags&wire.ReqReplay != 0 || ino != m.Ino ||
		in == nil || !s.Replicas.FragStats.Distributed(in) {
		return nil
	}
	return request.Steps(s.Requests.Handler(m.Op).Plan, s.ReplyAttrs)
}

// Blockers names the ranks that q waits for in these cases.
func (s *Server) Blockers(q *request.Request) (list []waits.Blocker) {
	switch q.Reason {
	case waitFragStats:
		return waits.Rank(s.Replicas.FragStats.Awaits(q.Ino), "to say what it has of ino %v", q.Ino)
	case waitInherit:
		return waits.Rank(request.State[peerWork](q).push.Awaits(), "to let its part of ino %v follow", q.Ino)
	case waitRstats:
		for _, rank := range request.State[peerWork](q).rstats.Awaits() {
			list = append(list, waits.Rank(rank, "to say what it has that is counted above")...)
		}
	}
	return list
}
