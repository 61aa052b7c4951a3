package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// reclaim finishes the work of evicted sessions through new ones, as far as no other client has changed
// the inodes since (K3). Meanwhile the cache answers nothing and other requests are held back, so that
// no caller sees its own changes missing.
type reclaim struct {
	*Recovery
	life       uint64
	forgotten  chan struct{} // closed when the kernel trusts nothing of the old sessions
	ranks      map[*session.Session]*evictedSession
	files      map[*inode.Inode]*strandedFile
	changes    []*strandedChange // in the order of each session
	postponed  []*request.Call   // to be started at the end
	buffered   []restoredData
	releases   []release
	cuts       author.Cuts
	lostStores author.Cuts // those of the cuts that also cost the stores to mappings
	spreadDue  bool        // a cut is newer than the last spreadCuts
	processes  *author.Processes
	search     *holders.Search
	lostNames  map[entryName]bool // that a lost change has named
	lostSizes  map[wire.Ino]bool  // files whose truncation is lost
	lostWork   []lostWork         // at most one for each step
	missed     map[string]bool    // paths for which a snapshot has been reported

	firstLoss   author.Order // the earliest change that is lost; 0: none is
	anyWithheld bool
	saved       []*mountstate.Unconfirmed // the changes, for a successor process
}

// evictedSession is what the rank has said about one.
type evictedSession struct {
	answered, inherited bool
	applied             map[wire.Tid]wire.Ino
	flushes             []*session.Entry
}

// beginReclaim takes over all that the sessions have in progress, and what an earlier reclaim has not
// finished. Without inherit it is lost.
func (r *Recovery) beginReclaim(o *op.Op, inherit bool) *reclaim {
	next := &reclaim{Recovery: r, ranks: map[*session.Session]*evictedSession{}, files: map[*inode.Inode]*strandedFile{},
		missed: map[string]bool{}, cuts: author.Cuts{}, lostStores: author.Cuts{},
		lostNames: map[entryName]bool{}, lostSizes: map[wire.Ino]bool{}}
	if old := r.reclaim; old != nil && inherit {
		old.takeFlushes(false)
		*next = *old
		next.ranks = maps.Clone(old.ranks)
	} else if old != nil {
		old.end(o)
		next.postponed = old.postponed
		next.cuts = old.cuts
		next.firstLoss = old.firstLoss
	}
	next.processes = &author.Processes{}
	next.search = &holders.Search{}
	next.forgotten = make(chan struct{})
	next.postpone(r.Sessions.TakeHeld()...)
	r.reclaim = next
	for _, s := range r.Sessions.All() {
		if rank := next.ranks[s]; rank == nil || rank.answered {
			next.ranks[s] = &evictedSession{answered: !s.Known() || !inherit}
		}
	}
	for in := range r.Inodes.All {
		next.strand(in)
		next.takeRelease(in)
	}
	for _, s := range r.Sessions.All() {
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
	r.takeFlushes(true)
	r.replay(o)
	if r.over() {
		return
	}
	r.end(o)
	r.reclaim = nil
	r.Env.Reclaimed(r.cuts, r.firstLoss != 0)
	for _, cl := range r.Sessions.EndReclaim() {
		r.postponed = append(r.postponed, request.Of(cl))
	}
	r.Locks.StopIndexers(o)
	for _, cl := range r.postponed {
		r.restart(cl)
	}
}

// awaitRanks waits for those that may have a part of the work.
func (r *reclaim) awaitRanks(o *op.Op) {
	needed := map[*evictedSession]bool{}
	for _, f := range r.files {
		needed[f.rank] = true
	}
	for _, ch := range r.changes {
		needed[ch.rank] = true
	}
	for _, x := range r.releases {
		needed[x.rank] = true
	}
	for s, rank := range r.ranks {
		for (needed[rank] || len(rank.flushes) > 0) && !rank.answered && !r.over() && !op.Fired(r.Env.Closed) {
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

// takeFlushes takes back those that did not take effect. Without all, it leaves those of the ranks that
// have yet to say which.
func (r *reclaim) takeFlushes(all bool) {
	for _, rank := range r.ranks {
		if !all && !rank.answered {
			continue
		}
		for _, e := range rank.flushes {
			f := r.files[r.Inodes.Get(e.Flush.Ino)]
			if _, applied := rank.applied[e.Tid]; !applied && f != nil {
				f.retake(e, rank)
			}
		}
		rank.flushes = nil
	}
}

// newCall makes a request of the reclaim itself. If it succeeds, then runs before any later message is
// handled. then may be nil.
func (r *reclaim) newCall(req *wire.Request, then func(*wire.Reply)) *request.Call {
	req.Relocked = wire.RelockedByProgram
	cl := r.Requests.New(req)
	cl.Abandoned = true
	if req.Op == wire.OpSetlk && req.Lock.Type != wire.LockUnlock {
		cl = r.Locks.NewCall(req, nil)
	}
	record := cl.OnReply
	cl.Reclaims = true
	cl.OnReply = func(in *inode.Inode) {
		if record != nil {
			record(in)
		}
		if then != nil && cl.Reply.Errno == 0 {
			then(cl.Reply)
		}
	}
	return cl
}

// ask runs such a call, if the rank that had the work remembers the evicted session. The inode may have
// moved to another rank since.
func (r *reclaim) ask(o *op.Op, origin *evictedSession, cl *request.Call) error {
	if r.over() || origin == nil || !origin.inherited {
		return op.ErrLost
	}
	in := r.Inodes.Directory(cl.Req.Ino)
	s, ino := r.Requests.Route(cl.Req, in)
	o.Ino = cl.Req.Ino
	r.Requests.Restart(cl, s, ino)
	return r.Requests.Finish(o, cl)
}

// noteSnapshot reports a snapshot that lacks what a reply has accepted, once for each path.
func (r *reclaim) noteSnapshot(m *wire.Reply, path string, uid uint32) {
	if m.MissedSnapshot == "" || r.missed[path] {
		return
	}
	r.missed[path] = true
	cause := fmt.Errorf("the snapshots up to %q were taken while this mount was evicted, and lack its last changes", m.MissedSnapshot)
	r.Env.Losses.Add(loss.Entry{What: loss.Snapshot, Path: path, Owner: uid, Cause: cause})
	r.Env.Log.Warn().Err(cause).Str("file", path).Msg("a snapshot is incomplete")
}

// eachFile visits several files at a time, until the reclaim is over.
func (r *reclaim) eachFile(o *op.Op, queue []*strandedFile, visit func(*op.Op, *strandedFile)) {
	const parallel = 32
	var wg sync.WaitGroup
	for range min(parallel, len(queue)) {
		wg.Go(func() {
			o := r.Env.BeginExclusive(&op.Caller{Op: "reclaim"})
			defer o.End()
			for len(queue) > 0 && !r.over() {
				f := queue[0]
				queue = queue[1:]
				visit(o, f)
			}
		})
	}
	o.Unlocked(wg.Wait)
}

// end reports all that has not been reclaimed, and decides on the unanswered changes.
func (r *reclaim) end(o *op.Op) {
	r.takeFlushes(true)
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
		case ch.pending():
			r.reportChange(o, ch)
		case ch.acknowledged:
		case ch.applied(): // this stands in for the lost reply
			m := &wire.Reply{Tid: cl.Req.Tid}
			if op := cl.Req.Op; delegation.MakesInode(op) || op == wire.OpTmpfile || op == wire.OpLink {
				m.Far = &wire.Far{Ino: ch.rank.applied[ch.tid], Rank: cl.Session.Rank, Type: delegation.CreatedType(cl.Req)}
			}
			r.Replies.Complete(o, cl, m)
		case ch.rank.inherited && (cl.Req.Op != wire.OpRename || !emptied[ch.path]):
			again = append(again, cl)
		default:
			cl.Fail(op.ErrLost)
		}
	}
	r.postponed = append(again, r.postponed...)
	r.stopLosers()
	for _, saved := range r.saved {
		r.Env.State.Unconfirmed.Remove(saved)
	}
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

// hasLost reports whether a lock request comes from somebody whom this reclaim has cost a lock of the file.
func (r *reclaim) hasLost(cl *request.Call, in *inode.Inode) bool {
	isBystander := cl.Through != nil && cl.Through.Lost() == nil && !in.Holders.Lost(holders.OwnerOf(cl.Req.Lock))
	return in.Errors.LocksLost() == r.life && !isBystander
}

func (r *reclaim) restart(cl *request.Call) {
	switch req, in := cl.Req, r.Inodes.Get(cl.Req.Ino); {
	case req.Op == wire.OpSetlk && req.Lock.Type != wire.LockUnlock && in != nil && r.hasLost(cl, in):
		cl.Fail(op.ErrLost)
	case cl.Cancelled: // a signal has ended this wait for a lock, and no rank has it any more
		cl.Reply = &wire.Reply{Errno: uint32(syscall.EINTR)}
		cl.OnReply(in)
		close(cl.Done)
	default:
		r.Requests.Restart(cl, cl.Session, req.Ino)
	}
}
