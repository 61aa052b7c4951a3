package recovery

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// reclaim finishes the work of evicted sessions through new ones, as far as no other client has used
// the inodes since (K3). Meanwhile the cache answers nothing and other requests are held back, so that
// no caller sees its own changes missing.
type reclaim struct {
	*Recovery
	life      uint64
	forgotten chan struct{} // closed when the kernel trusts nothing of the old sessions
	ranks     map[*session.Session]*evictedSession
	files     map[*inode.Inode]*strandedFile
	changes   []*strandedChange // in the order of each session
	postponed []*request.Call   // to be started at the end
	lostLocks bool
}

// evictedSession is what the rank has said about one.
type evictedSession struct {
	answered, inherited bool
	applied             map[wire.Tid]wire.Ino
	flushes             []*session.Entry
}

// strandedChange is a request that was not known to be durable.
type strandedChange struct {
	*session.Entry
	call    *request.Call
	rank    *evictedSession
	path    string
	inodes  [4]*inode.Inode // as request.Call.Awaits
	settled bool
}

func (ch *strandedChange) applied() bool {
	_, ok := ch.rank.applied[ch.Tid]
	return ok
}

// beginReclaim takes over all that the sessions have in progress. Without inherit it is lost.
func (r *Recovery) beginReclaim(o *op.Op, inherit bool) *reclaim {
	next := &reclaim{Recovery: r, forgotten: make(chan struct{}), ranks: map[*session.Session]*evictedSession{},
		files: map[*inode.Inode]*strandedFile{}}
	if old := r.reclaim; old != nil {
		old.end(o)
		next.postponed = old.postponed
	}
	next.postpone(r.Sessions.TakeHeld()...)
	r.reclaim = next
	for in := range r.Inodes.All {
		next.strand(in)
	}
	for _, s := range r.Sessions.All() {
		next.ranks[s] = &evictedSession{answered: !s.Known || !inherit}
		next.takeRequests(o, s)
	}
	return next
}

func (r *reclaim) postpone(calls ...*session.Call) {
	for _, cl := range calls {
		request.Of(cl).SavedUnlock = nil
		if cl.Reclaims {
			cl.Fail(op.ErrLost)
		} else {
			r.postponed = append(r.postponed, request.Of(cl))
		}
	}
}

func (r *reclaim) takeRequests(o *op.Op, s *session.Session) {
	kept, reads := s.TakeAll()
	for _, e := range kept {
		if e.Call == nil {
			r.ranks[s].flushes = append(r.ranks[s].flushes, e)
			continue
		}
		cl := request.Of(e.Call)
		if !e.Early && (cl.Reclaims || !s.Known) {
			r.postpone(e.Call)
			continue
		}
		ch := &strandedChange{Entry: e, call: cl, rank: r.ranks[s], inodes: cl.Awaits,
			path: r.Replies.PathOf(cl.Req)}
		for _, in := range ch.inodes {
			if in != nil {
				in.Ref()
			}
		}
		if !e.Early && cl.Progress != nil {
			cl.Progress.Stage = mountstate.Uncertain
		}
		r.changes = append(r.changes, ch)
		cl.Settled(o, 0)
	}
	r.postpone(reads...)
}

func (r *reclaim) opened(s *session.Session, m *wire.SessionOpened) {
	if rank := r.ranks[s]; rank != nil && !rank.answered {
		rank.answered, rank.inherited, rank.applied = true, m.Inherited, map[wire.Tid]wire.Ino{}
		for _, a := range m.Applied {
			rank.applied[a.Tid] = a.Ino
		}
	}
}

// over reports whether a further eviction has ended the reclaim.
func (r *reclaim) over() bool { return r.reclaim != r }

// run begins with the inodes whose attributes the kernel may trust. The ranks would otherwise wait
// until those timeouts have ended (K2).
func (r *reclaim) run(o *op.Op, trusted []*inode.Inode) {
	o.Op = "reclaim"
	slices.SortFunc(trusted, func(a, b *inode.Inode) int { return cmp.Compare(a.Ino, b.Ino) })
	for _, in := range trusted {
		r.Kernel.VoidAttrs(o, in)
	}
	for _, dir := range r.Inodes.Timed.Members() {
		r.Kernel.Expire(o, dir, timeouts.Any)
	}
	close(r.forgotten)
	r.awaitRanks(o)
	if r.over() {
		return
	}
	r.takeFlushes()
	for _, ch := range r.changes {
		if ch.Early && !r.over() {
			ch.settled = ch.applied() || r.replay(o, ch)
		}
	}
	r.restoreFiles(o)
	if r.over() {
		return
	}
	r.end(o)
	r.reclaim = nil
	for _, cl := range r.Sessions.EndReclaim() {
		r.postponed = append(r.postponed, request.Of(cl))
	}
	for _, cl := range r.postponed {
		r.restart(cl)
	}
}

// awaitRanks waits for those that may have a part of the work.
func (r *reclaim) awaitRanks(o *op.Op) {
	needed := map[*evictedSession]bool{}
	for in := range r.files {
		needed[r.ranks[in.At]] = true
	}
	for _, ch := range r.changes {
		needed[ch.rank] = true
	}
	for s, rank := range r.ranks {
		for needed[rank] && !rank.answered && !r.over() && !op.Fired(r.Env.Closed) {
			changed, opened := r.Sessions.Net.Changed(), s.Changed.Next()
			if s.Gone() {
				break
			}
			o.Unlocked(func() {
				select {
				case <-changed:
				case <-opened:
				case <-r.Env.Closed:
				}
			})
		}
	}
}

// takeFlushes takes back those that did not take effect, unless the rank recovers their size itself.
func (r *reclaim) takeFlushes() {
	for _, rank := range r.ranks {
		for _, e := range rank.flushes {
			f := r.files[r.Inodes.Get(e.Flush.Ino)]
			if _, applied := rank.applied[e.Tid]; applied || e.Recoverable || f == nil {
				continue
			}
			f.unstored, f.set = true, f.set|e.Flush.Set
			if len(e.Flush.Inline) > 0 {
				f.data = slices.Insert(f.data, 0, extent.Extent{Data: e.Flush.Inline})
			}
		}
		rank.flushes = nil
	}
}

// ask runs a request of the reclaim itself. If it succeeds, then runs before any later message is handled.
func (r *reclaim) ask(o *op.Op, req *wire.Request, then func()) error {
	in := r.Inodes.Directory(req.Ino)
	s, ino := r.Requests.Route(req, in)
	if r.over() || r.ranks[s] == nil || !r.ranks[s].inherited {
		return op.ErrLost
	}
	cl := r.Requests.New(req)
	cl.Abandoned = true
	if req.Op == wire.OpSetlk {
		cl = r.Locks.NewCall(req, nil)
	}
	record := cl.OnReply
	cl.Reclaims, o.Ino = true, req.Ino
	cl.OnReply = func(in *inode.Inode) {
		if record != nil {
			record(in)
		}
		if then != nil && cl.Reply.Errno == 0 {
			then()
		}
	}
	r.Requests.StartOn(cl, in, s, ino)
	return r.Requests.Finish(o, cl)
}

// replay repeats an asynchronous request on the inodes that it was completed on.
func (r *reclaim) replay(o *op.Op, ch *strandedChange) bool {
	req, in, replaced := *ch.call.Req, ch.inodes[2], ch.inodes[3]
	if in == nil { // the rank had answered it, and its successor has lost it
		return false
	}
	req.Flags, req.Expect = wire.ReqReclaim, nil
	switch req.Op {
	case wire.OpCreate:
		req.Want, req.OpenFlags = 0, req.OpenFlags|syscall.O_EXCL
	case wire.OpUnlink, wire.OpRmdir:
		req.Expect = &wire.Expect{Name: new(in.Ino)}
	case wire.OpRename:
		req.Expect = (&wire.Expect{Name: new(in.Ino), NewName: new(wire.Ino)})
		if replaced != nil {
			*req.Expect.NewName = replaced.Ino
			if !r.restore(o, r.files[in]) || r.Data.Settle(o, in) != nil || r.Data.Losses.TakeUnreported(o, in.Ino) != nil {
				return false
			}
		}
	}
	return r.ask(o, &req, nil) == nil
}

func (r *reclaim) restoreFiles(o *op.Op) {
	const parallel = 32
	queue := slices.Collect(maps.Values(r.files))
	var wg sync.WaitGroup
	for range min(parallel, len(queue)) {
		wg.Go(func() {
			o := r.Env.BeginExclusive(&op.Caller{Op: "reclaim"})
			defer o.End()
			for len(queue) > 0 {
				f := queue[0]
				queue = queue[1:]
				r.restore(o, f)
			}
		})
	}
	o.Unlocked(wg.Wait)
}

// end reports all that has not been reclaimed, and decides on the unanswered changes.
func (r *reclaim) end(o *op.Op) {
	r.takeFlushes()
	emptied := map[string]bool{}
	for _, f := range r.files {
		r.lose(f)
		if f.lost && !f.deleted {
			emptied[f.path] = true
		}
	}
	var again []*request.Call
	for _, ch := range r.changes {
		switch cl := ch.call; {
		case ch.Early && (ch.settled || ch.applied()):
		case ch.Early:
			r.Replies.Lost(o, cl.Req, ch.path, op.ErrLost)
		case ch.applied(): // this stands in for the lost reply
			m := &wire.Reply{Tid: cl.Req.Tid}
			if op := cl.Req.Op; delegation.MakesInode(op) || op == wire.OpTmpfile || op == wire.OpLink {
				m.Far = &wire.Far{Ino: ch.rank.applied[ch.Tid], Rank: cl.Session.Rank, Type: delegation.CreatedType(cl.Req)}
			}
			r.Replies.Complete(o, cl, m)
		case ch.rank.inherited && !r.lostLocks && (cl.Req.Op != wire.OpRename || !emptied[ch.path]):
			again = append(again, cl)
		default:
			cl.Fail(op.ErrLost)
		}
	}
	r.postponed = append(again, r.postponed...)
	for in := range r.files {
		in.Stranded = false
		in.Save()
		in.Unref()
	}
	for _, ch := range r.changes {
		for _, in := range ch.inodes {
			if in != nil {
				in.Unref()
			}
		}
	}
}

func (r *reclaim) restart(cl *request.Call) {
	switch req, in := cl.Req, r.Inodes.Get(cl.Req.Ino); {
	case req.Op == wire.OpSetlk && req.Lock.Type != wire.LockUnlock && in != nil && in.Errors.LocksLost() == r.life:
		cl.Fail(op.ErrLost)
	case cl.Cancelled: // a signal has ended this wait for a lock, and no rank has it any more
		cl.Reply = &wire.Reply{Errno: uint32(syscall.EINTR)}
		cl.OnReply(in)
		close(cl.Done)
	default:
		r.Requests.Restart(cl, cl.Session, req.Ino)
	}
}
