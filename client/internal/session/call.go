package session

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// maxUnsafeAsync bounds the asynchronous requests of a session that are not durable.
const maxUnsafeAsync = 2048

// KeptFlags stay with a request that is sent again.
const KeptFlags = wire.ReqReclaim | wire.ReqPrefetch | wire.ReqHold

// Call is a request on its way. Once it is started, only its reply's handler and exclusive
// operations may change it.
type Call struct {
	Req      *wire.Request
	Owner    Owner
	Session  *Session
	Validity int64 // of the session when it was sent, which bounds the lease that it earns

	Done  chan struct{} // closed when there is a Reply or an Err
	Reply *wire.Reply
	Err   error

	Async     bool                 // the client has made its reply
	Reclaims  bool                 // it is part of a reclaim, and not held back by it
	Abandoned bool                 // nobody waits for it
	Progress  *mountstate.Progress // of the kernel's request, while that waits

	Asked     int64 // when a lock that is waited for was asked for
	Cancelled bool  // a signal has ended that wait
	declared  bool  // the wait was declared in the last reconnect
}

// Owner is told what becomes of a Call.
type Owner interface {
	// Answered takes each reply, in the order of the session. A replayed call gets several.
	Answered(o *op.Op, m *wire.Reply)
	// Settled says that a mutating request is durable or has failed. It precedes a final reply.
	Settled(o *op.Op, errno uint32)
	// Replayed says that it was sent to the rank's next holder.
	Replayed(o *op.Op)
	// Author returns who has made an answered change, and when.
	Author() (author.Author, author.Order)
}

// Sent implements op.Reason's Call.
func (cl *Call) Sent() (wire.Rank, *wire.Request) { return cl.Session.Rank, cl.Req }

// Reason is that of a wait for the call.
func (cl *Call) Reason() op.Reason { return op.Reason{Kind: op.ForReply, Call: cl} }

// Fail ends a call without a reply.
func (cl *Call) Fail(err error) {
	cl.Err = err
	close(cl.Done)
}

// WaitedUs is the age of a blocking lock request, by which ranks find the newest wait of a cycle.
func (cl *Call) WaitedUs(now int64) uint64 {
	if !cl.Req.Lock.Wait {
		return 0
	}
	return uint64(now-cl.Asked) / 1000
}

// CancelLock asks the rank to end the call's wait for a lock. Without a session nothing is needed,
// because the wait is not declared to the next rank.
func (cl *Call) CancelLock() {
	if s, r := cl.Session, cl.Req; s.IsOpen() {
		s.Send(&wire.LockCancel{Tid: r.Tid, Ino: r.Ino, Lock: r.Lock})
	}
}

// Entry is a mutating request or a cap flush. The session keeps it until it is durable.
type Entry struct {
	Tid   wire.Tid
	Call  *Call
	Flush *wire.CapUpdate
	Early bool // the request is answered
	// Recoverable: should the flush be lost with its client, a rank finds the same size in the objects.
	Recoverable bool

	turn    uint64 // orders the early replies and flushes for a replay
	unsent  bool   // a flush that was made without an open session
	dropped bool
	saved   mountstate.Saved // see mirror
}

func (e *Entry) unsafe() bool { return !e.dropped && (e.Early || e.Flush != nil) }

// inFlight is guarded by Session.mu, which an exclusive operation need not take.
type inFlight struct {
	lastTid, readTid wire.Tid
	turns, hurried   uint64
	reads            map[wire.Tid]*Call // requests that change nothing
	kept             []*Entry           // by tid
	async            int                // of kept
	window           asyncWindow
	safer            op.Event
}

// oldest is the first tid that is kept, or else the next one.
func (f *inFlight) oldest() wire.Tid {
	if len(f.kept) > 0 {
		return f.kept[0].Tid
	}
	return f.lastTid + 1
}

func (f *inFlight) track(e *Entry) wire.Tid {
	f.lastTid++
	if e.unsafe() {
		f.turns++
	}
	e.Tid, e.turn, f.kept = f.lastTid, f.turns, append(f.kept, e)
	return e.Tid
}

func (f *inFlight) find(tid wire.Tid) *Entry {
	i, found := slices.BinarySearchFunc(f.kept, tid, func(e *Entry, tid wire.Tid) int { return cmp.Compare(e.Tid, tid) })
	if !found || f.kept[i].dropped || f.kept[i].Call == nil {
		return nil
	}
	return f.kept[i]
}

func (s *Session) drop(entries ...*Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		e.dropped = true
		s.unmirror(e)
		if e.Call != nil && e.Call.Async {
			s.async--
			s.asyncEnded(e.Tid)
		}
	}
	for len(s.kept) > 0 && s.kept[0].dropped {
		s.kept[0], s.kept = nil, s.kept[1:]
	}
	s.safer.Wake()
}

// NumberFrom makes the tids of this process begin above those of its predecessors.
func (s *Session) NumberFrom(tid wire.Tid) { s.lastTid, s.readTid = tid, tid }

// Refuse fails a call instead of starting it.
func (s *Session) Refuse(cl *Call, err error) {
	cl.Session = s
	cl.Fail(err)
}

// Start sends a call. Drawing the tid and queueing are one step, so that the rank sees the tids in
// order. That includes the tid of a flush that the request carries.
func (s *Session) Start(cl *Call) {
	t, r := s.set, cl.Req
	cl.Session, cl.Validity, cl.declared = s, s.Valid, false
	if r.Op.Mutates() && t.Mutating != nil {
		t.Mutating()
	}
	held := t.Reclaim != nil && !cl.Reclaims
	if t.Denial != nil {
		cl.Fail(op.ErrDenied)
		return
	} else if held {
		t.mu.Lock()
		t.held = append(t.held, cl)
		t.mu.Unlock()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range r.Release {
		if u := &r.Release[i]; u.Dirty != 0 && u.FlushTid == 0 {
			e := &Entry{Flush: new(*u)}
			u.FlushTid = s.track(e)
			e.Flush.FlushTid = e.Tid
			s.mirror(e, e.Flush)
		}
		r.Release[i].Oldest = s.oldest()
	}
	if !held {
		s.start(cl)
	}
}

func (s *Session) start(cl *Call) {
	r, stage, urgent := cl.Req, mountstate.Sent, !cl.Async
	var e *Entry
	if r.Op.Mutates() {
		e = &Entry{Call: cl, Early: cl.Async}
		r.Tid = s.track(e)
	} else {
		s.readTid++
		r.Tid, stage = s.readTid|wire.ReadTid, mountstate.Locking
		s.reads[r.Tid] = cl
	}
	if p := cl.Progress; p != nil && (r.Op.Mutates() || r.Op == wire.OpSetlk) {
		p.Stage = mountstate.Repeatable // a successor must not see a stage with the wrong tid
		p.Rank, p.Tid = s.Rank, r.Tid
		p.Stage = stage
	}
	r.Oldest = s.oldest()
	now := s.env.Now()
	if r.PID != 0 { // else it is the mount's own
		s.window.noteUser(r.UID, now)
	}
	if cl.Async {
		s.mirror(e, r) // after Progress, or a successor would send it and also run the kernel's request again
		s.window.sent(r.Tid, now)
		s.async++
		urgent = s.lingering.Add(1) >= asyncBatch
		s.flushSoon()
	}
	if s.IsOpen() {
		s.enqueueReleases(urgent) // a release must not follow a request that earns the cap anew
		s.enqueueRequest(r, urgent)
		if cl.Cancelled {
			s.enqueue(0, &wire.LockCancel{Tid: r.Tid, Ino: r.Ino, Lock: r.Lock}, true)
		}
	}
}

// SendUpdate sends a cap update if the session is open. One with dirty fields is a flush, and is kept.
// Unless it is urgent it waits for the next message, so that a close costs no system call.
func (s *Session) SendUpdate(u *wire.CapUpdate, urgent bool) { s.sendUpdate(u, urgent, false) }

// SendRecoverable sends a flush for which nobody needs to wait: see Entry.Recoverable.
func (s *Session) SendRecoverable(u *wire.CapUpdate) { s.sendUpdate(u, false, true) }

func (s *Session) sendUpdate(u *wire.CapUpdate, urgent, recoverable bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if u.Dirty != 0 {
		e := &Entry{Flush: u, Recoverable: recoverable, unsent: !s.IsOpen()}
		u.FlushTid = s.track(e)
		s.mirror(e, u)
		u = new(*u)
	}
	u.Oldest = s.oldest()
	if !s.IsOpen() {
		return
	}
	s.enqueue(0, u, urgent)
	if !urgent {
		s.flushSoon()
	}
	if u.Inline != nil {
		s.lingering.Add(1)
	}
}

func (s *Session) onReply(o *op.Op, m *wire.Reply) {
	if m.Safe != 0 {
		s.onSafe(o, m.Safe) // first, since it does not cover the early reply that carries it
	}
	early := m.Early && m.Errno == 0
	switch cl, e := s.answered(m, early); {
	case cl == nil: // answered before, or of an earlier life
	case e == nil || early:
		cl.Owner.Answered(o, m)
	default:
		cl.Owner.Settled(o, m.Errno)
		cl.Owner.Answered(o, m)
		s.drop(e) // last: the next message lets the rank forget the outcome, which a successor may need
	}
}

func (s *Session) answered(m *wire.Reply, early bool) (*Call, *Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.find(m.Tid)
	if e == nil {
		cl := s.reads[m.Tid]
		delete(s.reads, m.Tid)
		return cl, nil
	}
	if e.Call.Async {
		s.asyncEnded(e.Tid)
	}
	if early && !e.Early {
		s.turns++
		e.Early, e.turn = true, s.turns
	}
	if r := e.Call.Req; early && m.Target != nil && !e.Call.Async {
		r.GivenIno = m.Target.Ino
		if layout := m.Target.FileLayout(); layout.ObjectSize != 0 && MakesFile(r.Op) {
			r.Layout = new(layout) // the directory's may change before a replay
		}
	}
	return e.Call, e
}

// MakesFile reports whether a request's target may be written after its reply.
func MakesFile(op wire.Op) bool {
	return op == wire.OpCreate || op == wire.OpTmpfile || op == wire.OpMknod
}

// onSafe drops the flushes and answered requests up to a tid. A request that still waits at the rank
// is not covered.
func (s *Session) onSafe(o *op.Op, upTo wire.Tid) {
	var room [16]*Entry
	safe := room[:0]
	s.mu.Lock()
	for _, e := range s.kept {
		if e.Tid > upTo {
			break
		} else if e.unsafe() {
			safe = append(safe, e)
		}
	}
	s.mu.Unlock()
	for _, e := range safe {
		if e.Call != nil {
			e.Call.Owner.Settled(o, 0)
		} else {
			s.set.Cache.Flushed(o, e.Flush)
		}
	}
	if len(safe) > 0 {
		s.drop(safe...)
	}
}

// Unsafe returns the last tid that is answered or a flush, and not durable; 0: there is none.
func (s *Session) Unsafe() wire.Tid { return s.last((*Entry).unsafe) }

// AtRisk is Unsafe without the recoverable flushes.
func (s *Session) AtRisk() wire.Tid {
	return s.last(func(e *Entry) bool { return e.unsafe() && !e.Recoverable })
}

func (s *Session) last(match func(*Entry) bool) wire.Tid {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range slices.Backward(s.kept) {
		if match(e) {
			return e.Tid
		}
	}
	return 0
}

// AwaitSafe waits until nothing up to a tid is unsafe.
func (s *Session) AwaitSafe(o *op.Op, upTo wire.Tid) (err error) {
	for err == nil {
		s.mu.Lock()
		if i := slices.IndexFunc(s.kept, (*Entry).unsafe); i < 0 || s.kept[i].Tid > upTo {
			s.mu.Unlock()
			return nil
		}
		safer := s.safer.Next()
		s.mu.Unlock()
		err = o.Wait(op.Reason{Kind: op.ForJournal, Rank: s.Rank}, safer)
	}
	return err
}

// AsyncFull returns nil if another asynchronous request may start, and otherwise what to wait for.
func (s *Session) AsyncFull() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.async < maxUnsafeAsync && !s.window.full() {
		return nil
	}
	return s.safer.Next()
}

// asyncEnded needs mu.
func (s *Session) asyncEnded(tid wire.Tid) {
	if len(s.window.unanswered) > 0 {
		s.window.answered(tid, s.env.Now())
		s.safer.Wake()
	}
}

// HurryJournal tells the rank that somebody waits for durability, so that it stops gathering entries
// for a larger write. Without that they are durable some 20 ms later.
func (s *Session) HurryJournal() {
	if !s.IsOpen() || !s.Understands(wire.TAwaitingSafe) || s.Unsafe() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hurried != s.turns {
		s.hurried = s.turns
		s.enqueue(0, &wire.AwaitingSafe{}, true)
	}
}
