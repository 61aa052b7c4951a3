package client

import (
	"cmp"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// call is a request on its way. A mutating one stays in kept until it is safe: the client
// must not forget before the journal remembers.
type call struct {
	s     *session // whom it is asked of
	hops  int      // redirects
	req   *wire.Request
	reply *wire.Reply
	in    *Inode // of the reply's Target, with a reference for the waiter
	err   error
	done  chan struct{}
	sent  int64           // validity of the session when it was sent: bounds the lease it earns
	asked int64           // of a lock that is waited for: when it was asked for
	gone  bool            // the waiter has left
	undo  bool            // a lock's waiter that a signal ended: the rank is told to take it back
	said  bool            // … that was declared in the last reconnect
	lost  []wire.FileLock // what the record of a lock's owner lost when it was sent: see Inode.weaken
	vers  uint64          // … and the state of the record then
	shown dirAge          // of a listing: how old its answer is
	moves uint64          // Client.moves when it was sent
	under uint64          // dirState.gen of the directory then, if we held its Fs

	async  bool      // the client has made its reply
	awaits [4]*Inode // … and holds these until the rank's comes

	reclaims bool   // it is not held back by a reclaim, being part of it
	then     func() // runs when a successful reply has been applied

	progress    *mountstate.Progress // of the kernel's request, while that waits
	savedUnlock *mountstate.Lock     // see startUnlock
}

// ended reports whether the call has an answer, or will get none.
func (cl *call) ended() bool {
	select {
	case <-cl.done:
		return true
	default:
		return false
	}
}

// kept is one entry of the session's one tid order: a mutating request or a cap flush.
type kept struct {
	tid     wire.Tid
	call    *call           // a request …
	flush   *wire.CapUpdate // … or a flush
	in      *Inode          // of the flush
	early   bool            // the request was answered and is not yet safe
	turn    uint64          // when that was, or the flush was made: the order in which they are done again
	unsent  bool            // a flush made while no session was open
	again   bool            // a request that the next rank was sent: see redone.go
	dropped bool
}

// requests are all calls and flushes of a session; guarded by Client.mu.
type requests struct {
	lastTid  wire.Tid
	turns    uint64
	hurried  uint64 // turns when AwaitingSafe was last sent
	readTid  wire.Tid
	reads    map[wire.Tid]*call // that change nothing
	kept     []*kept            // in tid order
	safeWait event              // something became safe
}

func (r *requests) init() { r.reads = map[wire.Tid]*call{} }

// oldest mutating tid still kept; the next one when there is none.
func (r *requests) oldest() wire.Tid {
	for _, k := range r.kept {
		if !k.dropped {
			return k.tid
		}
	}
	return r.lastTid + 1
}

func (r *requests) find(t wire.Tid) *kept {
	lo, hi := 0, len(r.kept)
	for lo < hi {
		if m := (lo + hi) / 2; r.kept[m].tid < t {
			lo = m + 1
		} else {
			hi = m
		}
	}
	if lo < len(r.kept) && r.kept[lo].tid == t {
		return r.kept[lo]
	}
	return nil
}

func (r *requests) trim() {
	n := 0
	for n < len(r.kept) && r.kept[n].dropped {
		r.kept[n] = nil
		n++
	}
	r.kept = r.kept[n:]
}

// start queues a request with the rank that owns what it names, as far as is known; the lock is
// held. Tid and queue are one step, so that the order of tids is the order on the session (Q-j).
func (c *Client) start(r *wire.Request) *call { return c.startFor(r, nil) }

// startFor is start on behalf of a request of the kernel.
func (c *Client) startFor(r *wire.Request, progress *mountstate.Progress) *call {
	cl := &call{req: r, done: make(chan struct{}), progress: progress}
	c.cancelSurrender(r)
	s, ino := c.route(r)
	if s == nil {
		s = c.rank0
	}
	c.startOn(s, ino, cl)
	return cl
}

// startOn gives a call a tid of s and sends it. ino is what the request names there.
func (c *Client) startOn(s *session, ino wire.Ino, cl *call) {
	if cl.s != nil || cl.req.Ino != ino { // re-addressed: others may be looking at what it was
		c.sleepers.mu.Lock()
		again := *cl.req
		if again.Ino = ino; cl.s != nil {
			again.Release, again.Flags = nil, again.Flags&wire.ReqReclaim
			again.WaitedUs = c.lockWaitedUs(cl)
		}
		again.PartEnd = c.partEnd(ino)
		cl.req = &again
		defer c.sleepers.mu.Unlock()
	}
	r := cl.req
	r.Flags |= wire.ReqParted
	cl.s, cl.sent, cl.said, cl.moves, cl.under = s, s.valid, false, c.moves, c.heldFs(r.Ino)
	if c.denial.cause != nil {
		cl.err = errDenied
		close(cl.done)
		return
	}
	if c.reclaim != nil && !cl.reclaims {
		c.reclaim.held = append(c.reclaim.held, cl)
		return
	}
	if r.Op.Mutates() {
		c.bugs.beforeMutation()
		s.lastTid++
		r.Tid = s.lastTid
		s.kept = append(s.kept, &kept{tid: r.Tid, call: cl})
	} else {
		s.readTid++
		r.Tid = s.readTid | wire.ReadTid
		s.reads[r.Tid] = cl
	}
	cl.saveSent()
	r.Oldest = s.oldest()
	s.sendReleases() // an old release must not arrive after a request that earns the cap anew
	if s.state == sessOpen {
		s.send(uint64(r.Tid), r)
		if cl.undo { // a signal came while it was between two ranks
			c.cancelLock(cl)
		}
	}
}

// maxHops is how many redirects of one request are followed at once. More mean that a directory is
// on its way from rank to rank, or that maps are old: then it is asked again a little later.
const (
	maxHops  = 4
	hopPause = 50 * time.Millisecond
)

// onRedirect re-addresses a request: the rank that was asked has not run it, and never will under
// this tid. What it names belongs to another rank, which is remembered.
func (s *session) onRedirect(m *wire.Redirect) {
	c := s.c
	cl := s.takeBack(m.Tid)
	if cl == nil || m.Rank < 0 || m.Rank >= wire.MaxRanks {
		return // answered before, or of a life that is over
	}
	to, ino := c.sessionWith(m.Rank), cl.req.Ino
	switch in := c.directory(m.Ino); {
	case in == nil:
	case m.Frag != nil:
		c.learnPart(in, m.Frag, m.Rank)
		ino = m.Frag.Ino
	case in.ino == m.Ino:
		in.heardAt(to)
	case to == in.at: // the part has come back to the rank of its directory
		c.losePart(in, m.Ino)
		ino = in.ino
	default:
		for i := range in.dir.parts {
			if p := &in.dir.parts[i]; p.Ino == m.Ino {
				p.at = m.Rank
			}
		}
	}
	c.askAgain(cl, to, ino)
}

// onParted is a redirect that tells of all parts of the directory.
func (s *session) onParted(m *wire.Parted) {
	if in := s.c.inodes[m.Redirect.Ino]; in != nil {
		s.c.learnParts(in, m.Parts)
	}
	s.onRedirect(&m.Redirect)
}

// askAgain asks another rank, or by another number, what one has not run.
func (c *Client) askAgain(cl *call, to *session, ino wire.Ino) {
	if cl.hops++; cl.hops <= maxHops && !to.gone() {
		c.startOn(to, ino, cl)
		return
	}
	cl.hops = 0
	life := c.gen
	time.AfterFunc(hopPause, func() {
		c.mu.Lock()
		defer c.unlockFlush()
		select {
		case <-c.closed:
			return
		default:
		}
		if life != c.gen && (cl.req.Op.Mutates() || cl.req.Op == wire.OpSetlk || cl.req.Op == wire.OpOpen) {
			cl.err = ErrLost
			close(cl.done)
			return
		}
		if to.gone() { // the map of one of us is old: rank 0 is always there
			to = c.rank0
		}
		c.startOn(to, ino, cl)
	})
}

// takeBack forgets that an unanswered request was asked of s.
func (s *session) takeBack(tid wire.Tid) *call {
	if tid&wire.ReadTid != 0 {
		cl := s.reads[tid]
		delete(s.reads, tid)
		return cl
	}
	k := s.find(tid)
	if k == nil || k.dropped || k.call == nil || k.early {
		return nil
	}
	k.dropped = true
	s.trim()
	s.safeWait.wake()
	return k.call
}

// unanswered takes all requests back that have no answer, in the order in which they were asked:
// first what changes something.
func (s *session) unanswered() (out []*call) {
	for _, k := range slices.Clone(s.kept) {
		if !k.dropped && k.call != nil && !k.early {
			out = append(out, s.takeBack(k.tid))
		}
	}
	for _, tid := range s.readTids() {
		out = append(out, s.takeBack(tid))
	}
	return out
}

// do runs a request to its answer. The lock is held before and after, not meanwhile. An
// abandoned request lives on; its reply is applied when it comes.
func (c *Client) do(k *Caller, r *wire.Request) (*call, error) {
	r.UID, r.GID, r.PID = k.UID, k.GID, k.PID
	cl := c.startFor(r, k.Progress)
	if r.Op == wire.OpRename {
		c.noteRename(k, r, cl)
	}
	return cl, c.finish(k, cl)
}

func (c *Client) finish(k *Caller, cl *call) error {
	k.why = reason{kind: waitRequest, call: cl}
	if err := c.await(k, cl.done); err != nil && !cl.ended() {
		cl.abandon()
		return err
	} // else its answer came while the lock was waited for, and was taken in as one that is heard
	if cl.err != nil {
		return cl.err
	}
	if cl.reply.Errno != 0 {
		return syscall.Errno(cl.reply.Errno)
	}
	return nil
}

// handle applies one message; the lock is held.
func (c *Client) handle(s *session, m wire.Message) {
	if r := c.succession.resuming; r != nil {
		r.receive(s, m)
		return
	}
	switch m := m.(type) {
	case *wire.Reply:
		s.onReply(m)
	case *wire.Redirect:
		s.onRedirect(m)
	case *wire.Parted:
		s.onParted(m)
	case *wire.Safe:
		s.onSafe(m.Tid)
	case *wire.CapGrant:
		c.onCap(s, m)
	case *wire.LeaseRevoke:
		c.onLeaseRevoke(s, m)
	case *wire.RenewAck:
		s.onRenewAck(m)
	case *wire.Recall:
		c.onRecall(s, m)
	case *wire.AtimeNotice:
		c.onAtimeNotice(m)
	case *wire.QuotaNotice:
		c.onQuotaNotice()
	case *wire.QuotaRecall:
		s.onQuotaRecall(m)
	case *wire.UsageAsk:
		s.onUsageAsk(m)
	case *wire.LockProbe:
		s.onLockProbe(m)
	case *wire.LockQueued:
		c.onLockQueued(s, m)
	case *wire.LocksLeave:
		s.onLocksLeave(m)
	case *wire.SessionOpened:
		s.onOpened(m)
	case *wire.Reconnected:
		s.onReconnected(m)
	case *wire.SessionClosed:
		if !c.closing && s.num > 0 {
			s.leave()
		}
		s.state, s.known = sessNone, false
		s.save()
		s.sess.wake()
	case *wire.Evicted:
		s.onEvicted(m)
	default:
		c.log.Warn().Stringer("type", m.WireType()).Msg("message a client does not expect")
	}
}

// onReply applies an answer in the order of the session, then wakes its caller.
func (s *session) onReply(m *wire.Reply) {
	c := s.c
	if m.Safe != 0 {
		s.onSafe(m.Safe) // it was sent before: a parked request's early reply that carries it is not covered
	}
	var cl *call
	if m.Tid&wire.ReadTid != 0 {
		cl = s.reads[m.Tid]
		delete(s.reads, m.Tid)
	} else if k := s.find(m.Tid); k != nil && !k.dropped && k.call != nil {
		cl = k.call
		c.onAsyncReply(cl, m.Errno)
		if m.Early && m.Errno == 0 {
			if !k.early {
				k.early, k.turn = true, s.nextTurn()
			}
			if m.Target != nil {
				k.call.req.GivenIno = m.Target.Ino
				op, layout := k.call.req.Op, m.Target.FileLayout()
				if layout.ObjectSize != 0 && (op == wire.OpCreate || op == wire.OpTmpfile || op == wire.OpMknod) {
					k.call.req.Layout = new(layout) // the directory's may change before a replay
				}
			}
		} else {
			k.dropped = true
			c.born(k)
			c.redone(k)
			s.endAsync(k)
			s.trim()
			s.safeWait.wake()
		}
	}
	if cl == nil {
		return // answered before, or of a life that is over
	}
	if cl.reply != nil {
		// A replay's answer: its caller went home long ago. But what it says of caps is the
		// rank's last word: for a create that only we remembered, the first one.
		for _, st := range []*wire.InodeStat{m.Dir, m.Target} {
			if st != nil && st.Cap != nil {
				if in := c.inodes[st.Ino]; in != nil {
					in.doubt(st)
					c.applyStat(s, st)
					in.changed.wake()
				}
			}
		}
		return
	}
	if in := c.parts[cl.req.Ino]; in != nil && m.Errno == uint32(eSTALE) && !cl.gone {
		c.losePart(in, cl.req.Ino) // it is no more, or back at home
		c.askAgain(cl, in.at, in.ino)
		return
	}
	s.complete(cl, m)
}

// complete applies the first reply to a call, and wakes its caller.
func (s *session) complete(cl *call, m *wire.Reply) {
	c := s.c
	c.answerAsRemoved(cl.req, m)
	cl.reply = m
	s.onDelegated(m)
	c.applyReply(cl)
	cl.saveReply()
	if cl.in != nil && m.Early && makesFile(cl.req.Op) {
		cl.in.born = s.find(m.Tid)
	}
	c.onQuotaReply(cl)
	if cl.req.Op == wire.OpSetlk {
		c.lockReplied(cl)
	}
	if cl.then != nil && m.Errno == 0 {
		cl.then()
	}
	if cl.gone {
		c.doneWith(cl)
		c.undoLock(cl)
	}
	close(cl.done)
}

// onSafe drops what the watermark covers: answered requests and flushes up to t. A request
// that is still parked at the rank is not covered.
func (s *session) onSafe(t wire.Tid) {
	c := s.c
	any := false
	for _, k := range s.kept {
		if k.tid > t {
			break
		}
		if k.dropped || k.flush == nil && !k.early {
			continue
		}
		k.dropped, any = true, true
		c.born(k)
		c.redone(k)
		s.endAsync(k)
		if k.in != nil {
			k.in.inline.sending = k.in.inline.sending && k.flush.Inline == nil
			if k.in.flushing--; k.in.flushing == 0 {
				k.in.resent = false
			}
			k.in.save()
			k.in.changed.wake()
			c.maybeIdle(k.in)
		}
	}
	if any {
		s.trim()
		s.safeWait.wake()
	}
}

// unsafeTid is the highest tid that is answered or a flush and not yet durable; 0: none.
func (s *session) unsafeTid() wire.Tid {
	for i := len(s.kept) - 1; i >= 0; i-- {
		if k := s.kept[i]; !k.dropped && (k.early || k.flush != nil) {
			return k.tid
		}
	}
	return 0
}

// waitSafe waits until nothing up to t is unsafe any more; the lock is held outside the wait.
func (s *session) waitSafe(k *Caller, t wire.Tid) error {
	c := s.c
	for {
		open := false
		for _, x := range s.kept {
			if x.tid > t {
				break
			}
			if !x.dropped && (x.early || x.flush != nil) {
				open = true
				break
			}
		}
		if !open {
			return nil
		}
		k.why = reason{kind: waitSafe, rank: s.num}
		if err := c.await(k, s.safeWait.wait()); err != nil {
			return err
		}
	}
}

// resendUnanswered sends what has no answer, each sort in the order in which it was asked
// for: an unlock must not overtake the lock that came after it. First what counts tids of the
// session, with flushes that were made while there was nobody to send them to.
func (s *session) resendUnanswered(fl wire.ReqFlags) {
	for _, k := range s.kept {
		switch {
		case k.dropped || k.early:
		case k.call != nil:
			k.call.req.Flags = fl | k.call.req.Flags&wire.ReqReclaim
			k.call.req.Oldest = s.oldest()
			s.send(uint64(k.tid), k.call.req)
		case k.unsent:
			u, r := k.flush, &k.in.cap
			u.CapID, u.Seq, u.Mseq, u.Retained, u.Oldest = r.id, r.applied, r.mseq, r.implemented, s.oldest()
			k.unsent = false
			s.send(0, u)
		}
	}
	for _, tid := range s.readTids() {
		cl := s.reads[tid]
		switch {
		case cl.undo && cl.said && fl == wire.ReqRetry: // interrupted since: this rank has only heard that it waits
			s.c.cancelLock(cl)
			continue
		case cl.undo: // it was interrupted, and this rank has not heard of it
			s.onReply(&wire.Reply{Tid: tid, Errno: uint32(syscall.EINTR)})
			continue
		case cl.said && fl == wire.ReqRetry:
			continue // it was declared as a waiter; the rank answers its tid
		}
		cl.req.Flags, cl.req.WaitedUs = fl|cl.req.Flags&wire.ReqReclaim, s.c.lockWaitedUs(cl)
		s.send(uint64(tid), cl.req)
	}
}

// readTids are the tids of what changes nothing, as they were drawn.
func (r *requests) readTids() []wire.Tid { return slices.Sorted(maps.Keys(r.reads)) }

func (r *requests) nextTurn() uint64 {
	r.turns++
	return r.turns
}

// replayKept resends unsafe requests and un-acked flushes in the order in which they were done: a request that had to wait was answered behind
// later ones, which it may rest on.
func (s *session) replayKept() {
	for _, k := range slices.SortedStableFunc(slices.Values(s.kept), func(a, b *kept) int { return cmp.Compare(a.turn, b.turn) }) {
		switch {
		case k.dropped:
		case k.early:
			r := k.call.req
			r.Flags, r.Release, r.Oldest = wire.ReqReplay, nil, s.oldest()
			if t := k.call.reply.Target; t != nil && r.Set&wire.SetCtime == 0 {
				r.Attr.Ctime = t.Attr.Ctime
			}
			s.send(uint64(k.tid), r)
			s.c.redo(k)
		case k.flush != nil:
			k.flush.Replay, k.flush.Oldest = true, s.oldest()
			k.in.resent, k.in.unplaced = true, true
			k.flush.CapID, k.flush.Seq, k.flush.Mseq = 0, 0, 0
			k.unsent = false
			s.send(0, k.flush)
		}
	}
}
