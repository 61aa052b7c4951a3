package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	whyCopies = "other ranks say what they have of the directory"
	whyParts  = "other ranks take over what new names inherit"
	whySums   = "what lies below is being added up"
)

// wrNames adds the locks for a change of entries in dir.
func (r *Rank) wrNames(q *request.Request, dir *cache.Inode) {
	q.Locks.Wr(&dir.Lock[cache.LockFile])
	q.Locks.Wr(r.replicas.FragStats.Lock(dir))
}

// whole adds the lock under which a directory's counts include its exported fragments.
func (r *Rank) whole(q *request.Request, in *cache.Inode) errno.Code {
	l, ready := r.replicas.FragStats.ReadLock(in)
	if !ready {
		r.replicas.FragStats.Wait(in, q.Waker())
		return q.Park(whyCopies)
	}
	q.Locks.Rd(l)
	return ok
}

// gather parks q until a directory's recursive statistics are exact.
func (r *Rank) gather(q *request.Request, in *cache.Inode) errno.Code {
	if ext(q).sums == nil {
		ext(q).sums = r.stats.Read(in.Ino(), q.Waker())
	}
	if ext(q).sums.Done() {
		return ok
	}
	return q.Park(whySums)
}

// tellParts parks q, with its locks, until the exported fragments of in have its new attributes.
func (r *Rank) tellParts(q *request.Request, in *cache.Inode, mtime bool) errno.Code {
	x := r.replicas.Attrs.Push(in, mtime, q.Waker())
	if x == nil {
		return ok
	}
	ext(q).round = x
	return q.Suspend(whyParts, func() errno.Code {
		if !x.Done() {
			return parked
		}
		return q.ReplyInode(in)
	})
}

// tellAgain returns what is left to do of a change to a distributed directory after a failover.
func (r *Rank) tellAgain(m *wire.Request, ino wire.Ino) request.Op {
	in := r.cache.Inode(ino)
	if m.Flags&wire.ReqReplay != 0 || m.Op != wire.OpSetattr && m.Op != wire.OpSetxattr && m.Op != wire.OpRmxattr || in == nil || ino != m.Ino || !r.replicas.FragStats.Distributed(in) {
		return nil
	}
	return request.Steps(r.requests.Handler(m.Op).Plan, func(q *request.Request) errno.Code {
		if e := r.tellParts(q, q.In, q.Set&(wire.SetMtime|wire.SetMtimeNow) != 0); e != ok {
			return e
		}
		return q.ReplyInode(q.In)
	})
}
