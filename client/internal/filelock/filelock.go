// Package filelock asks the ranks for flock and fcntl locks. The client records what it was granted, to
// declare it after a failover or a migration and to know which owners still hold something (B8).
package filelock

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// Locks has those of one client.
type Locks struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	// Drain returns when UnlockOwner has been called for every file of an inode that was closed before.
	Drain func(wire.Ino)
	// Local counts the locks and unlocks under a delegation.
	Local atomic.Uint64

	// Exclusive operations change these.
	coming map[*session.Session][]*move
	undone *undone // nil unless StopIndexers has yet to look at it

	mu          lock.Leaf
	unlocks     map[wire.Ino][]*request.Call // unanswered; see startRelease
	parked      map[wire.Ino]bool            // among those files; see noteParkedUnlocks
	delegations map[wire.Ino]delegation
}

// NewCall returns one for a lock request. It is recorded in the order of the replies, so that the next
// holder of the rank hears of either the lock or its waiter at every moment. in may be nil.
func (l *Locks) NewCall(r *wire.Request, in *inode.Inode) *request.Call {
	l.Return(r.Ino, in)
	cl := l.Requests.New(r)
	var weakened *heldlocks.Weakening
	var version uint64
	if in != nil {
		weakened, version = in.Locks.Weaken(in.LockMirror(), r.Lock), in.Locks.Version()
	}
	cl.Asked = l.Env.Now()
	cl.OnReply = func(in *inode.Inode) {
		l.forget(cl)
		lk, granted := cl.Req.Lock, cl.Reply.Errno == 0
		if in != nil {
			in.Locks.Settle(in.LockMirror(), weakened, !granted)
		}
		if in != nil && granted {
			if version == in.Locks.Version() && !lk.KeepExclusive { // no later unlock is on its way
				in.Holders.ConfirmReleases()
			}
			lk.Ticket = cl.Reply.Lock.Ticket
			lk.KeepExclusive = false // the second step leaves at once
			in.Locks.Grant(in.LockMirror(), lk)
		}
		if cl.Reply.LocksDelegated {
			l.accept(cl.Req.Ino, in, delegation{from: cl.Session, ticket: cl.Reply.Lock.Ticket,
				until: cl.Asked + wire.LockTermNs, sharedOnly: cl.Reply.SharedLocksOnly})
		}
		if lk = cl.Req.Lock; cl.Abandoned && cl.Reply.Errno == 0 && lk.Type != wire.LockUnlock {
			lk.Type, lk.Wait = wire.LockUnlock, false
			lk.KeepExclusive = false
			l.Unlock(cl.Req.Ino, in, lk)
		}
	}
	return cl
}

// Set takes, changes or drops a lock. A signal ends a wait, and the rank is told so.
func (l *Locks) Set(o *op.Op, h *inode.Handle, lk wire.FileLock) error {
	in := h.Inode
	if h.Lost() != nil || in.HasLostLocks() && in.Holders.Lost(holders.OwnerOf(lk)) {
		return op.ErrLost
	}
	in.Ref()
	defer in.Unref()
	l.StopIndexers(o)
	if err := l.order(o, in.Ino, lk); err != nil || h.Lost() != nil || l.meetsStopped(in, lk) {
		return cmp.Or(err, op.ErrLost)
	}
	if lk.Type != wire.LockWrite && o.Thread && in.Locks.HasWriteLock() {
		in.Holders.NoteReleaser(holders.OwnerOf(lk), op.AuthorOf(&o.Caller).WithSession())
	}
	l.noteRelease(in, lk)
	noteHolder(o, h, lk)
	if l.setLocally(in, lk) {
		return nil
	}
	if lk.Type == wire.LockRead && !lk.Flock && in.Locks.Covers(lk) {
		lk.Wait = false // nobody can be in its way, and no signal may fail it once it is recorded
	}
	lk.KeepExclusive = in.Locks.NeedsTwoSteps(lk)
	if lk.Wait && o.Progress != nil && o.Progress.Stage == mountstate.Locking {
		lk.Ticket = 1 // any ticket tells the rank that a cancel must free the place that it has kept
	}
	cl := l.NewCall(&wire.Request{Op: wire.OpSetlk, Ino: in.Ino, Lock: lk, UID: o.UID, GID: o.GID, PID: o.PID, Job: o.Job}, in)
	cl.Progress, in.LockUID = o.Progress, o.UID
	cl.Through = h
	cl.OnAbandon = func() {
		// A successor must give back a lock that is granted all the same. If its owner has other locks on
		// the file, their release covers it.
		if unlock := lk; l.Env.State != nil && !in.Locks.HasOwner(lk.Owner, lk.Flock) {
			unlock.Type = wire.LockUnlock
			cl.SavedUnlock = l.Env.State.Locks.Add(heldlocks.Record(in.Ino, &unlock))
		}
	}
	var downgrade *request.Call
	if record := cl.OnReply; lk.KeepExclusive {
		cl.OnReply = func(named *inode.Inode) {
			record(named)
			if cl.Reply.Errno == 0 && !cl.Abandoned {
				downgrade = l.downgrade(in, cl.Req)
			}
		}
	}
	l.Requests.Start(cl, in)
	if lk.Wait {
		o.Blocked(cl.Reason(), func() {
			select {
			case <-cl.Done:
			case <-o.Cancel:
			case <-l.Env.Closed:
			}
		})
		if !op.Fired(cl.Done) && !op.Fired(l.Env.Closed) && !l.cancel(o, cl) {
			return op.ErrInterrupted
		}
	}
	if err := l.Requests.Finish(o, cl); err != nil || downgrade == nil {
		return err
	}
	return l.Requests.Finish(o, downgrade)
}

// downgrade sends the second step of a request with KeepExclusive. Like the unlock of a close, it
// precedes the answer to any later probe, so no program can tell that there were two steps.
func (l *Locks) downgrade(in *inode.Inode, first *wire.Request) *request.Call {
	lk := first.Lock
	lk.Wait = false
	lk.OFD = false
	lk.Ticket = 0
	lk.KeepExclusive = false
	cl := l.NewCall(&wire.Request{Op: wire.OpSetlk, Ino: in.Ino, Lock: lk, UID: first.UID, GID: first.GID, PID: first.PID, Job: first.Job}, in)
	l.startRelease(cl, in)
	return cl
}

// cancel asks the rank to end a wait. Its reply decides: a grant that crosses the cancel stands.
func (l *Locks) cancel(o *op.Op, cl *request.Call) bool {
	defer o.SetExclusive(o.SetExclusive(true))
	if l.Env.Wrong.Has(wrong.InterruptLost) {
		cl.Progress = nil
		return false
	}
	if !op.Fired(cl.Done) {
		cl.Cancelled = true
		cl.CancelLock()
	}
	return true
}

// Get returns the first lock that stands against lk; its type is Unlock if none does.
func (l *Locks) Get(o *op.Op, in *inode.Inode, lk wire.FileLock) (wire.FileLock, error) {
	if err := l.order(o, in.Ino, lk); err != nil {
		return wire.FileLock{}, err
	}
	if _, local := l.decidesLocally(in, lk); local {
		return wire.FileLock{Type: wire.LockUnlock}, nil
	}
	l.Return(in.Ino, in)
	cl := l.Requests.For(o, &wire.Request{Op: wire.OpGetlk, Ino: in.Ino, Lock: lk})
	asked := l.Env.Now()
	cl.OnReply = func(in *inode.Inode) {
		if cl.Reply.LocksDelegated {
			l.accept(cl.Req.Ino, in, delegation{from: cl.Session, ticket: cl.Reply.Lock.Ticket,
				until: asked + wire.LockTermNs, queriesOnly: true})
		}
	}
	l.Requests.Start(cl, in)
	defer cl.Release()
	if err := l.Requests.Finish(o, cl); err != nil {
		return wire.FileLock{}, err
	}
	if cl.Reply.Lock.Type == wire.LockUnlock {
		return wire.FileLock{Type: wire.LockUnlock}, nil
	}
	return cl.Reply.Lock, nil
}

// Unlock sends an unlock for which no request of the kernel waits. in may be nil.
func (l *Locks) Unlock(ino wire.Ino, in *inode.Inode, lk wire.FileLock) {
	l.noteRelease(in, lk)
	if in != nil && l.setLocally(in, lk) {
		return
	}
	var saved *mountstate.Lock
	if l.Env.State != nil {
		saved = l.Env.State.Locks.Add(heldlocks.Record(ino, &lk))
	}
	cl := l.NewCall(&wire.Request{Op: wire.OpSetlk, Ino: ino, Lock: lk}, in)
	cl.SavedUnlock = saved
	if in != nil {
		cl.Req.UID = in.LockUID
	}
	l.startRelease(cl, in)
}

// startRelease sends a call that later requests and probes of its file must not overtake.
func (l *Locks) startRelease(cl *request.Call, in *inode.Inode) {
	ino := cl.Req.Ino
	l.mu.Lock()
	if l.unlocks == nil {
		l.unlocks = map[wire.Ino][]*request.Call{}
		l.parked = map[wire.Ino]bool{}
	}
	l.unlocks[ino] = append(l.unlocks[ino], cl)
	l.mu.Unlock()
	l.Requests.Start(cl, in)
}

// UnlockOwner drops all that an owner holds in one of the two name spaces.
func (l *Locks) UnlockOwner(in *inode.Inode, owner uint64, flock bool) {
	l.Unlock(in.Ino, in, wire.FileLock{Owner: owner, Flock: flock, End: extent.EndOfFile})
}

func (l *Locks) forget(cl *request.Call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	ino := cl.Req.Ino
	if rest := slices.DeleteFunc(l.unlocks[ino], func(x *request.Call) bool { return x == cl || op.Fired(x.Done) }); len(rest) > 0 {
		l.unlocks[ino] = rest
	} else {
		delete(l.unlocks, ino)
		delete(l.parked, ino)
	}
}

// order keeps a request behind the unlocks of closed files. The session's order is not always enough. The
// request would overtake an unlock that is redirected or parked. And after a failover a waiter is
// restored before any unlock is resent, which would then drop its owner's new lock.
func (l *Locks) order(o *op.Op, ino wire.Ino, lk wire.FileLock) error {
	sameOwner := func(cl *request.Call) bool { return cl.Req.Lock.Owner == lk.Owner }
	l.mu.Lock()
	mustWait := l.parked[ino] || slices.ContainsFunc(l.unlocks[ino], sameOwner)
	l.mu.Unlock()
	if len(l.Sessions.All()) == 1 && !mustWait {
		return nil
	}
	return l.awaitUnlocks(o, ino)
}

func (l *Locks) awaitUnlocks(o *op.Op, ino wire.Ino) error {
	l.mu.Lock()
	unlocks := slices.Clone(l.unlocks[ino])
	l.mu.Unlock()
	for _, cl := range unlocks {
		if err := o.Wait(cl.Reason(), cl.Done); err != nil {
			return err
		}
	}
	return nil
}

// OnProbe acknowledges when the locks of all closed files of the inode are dropped.
func (l *Locks) OnProbe(s *session.Session, m *wire.LockProbe) {
	link, drain := s.LinkGen, l.Drain
	go func() {
		if drain != nil {
			drain(m.Ino)
		}
		o := l.Env.Begin(&op.Caller{Op: "lock probe", Ino: m.Ino})
		defer o.End()
		l.Inodes.Lock(o, m.Ino)
		if l.awaitUnlocks(o, m.Ino) == nil && link == s.LinkGen {
			s.Send(&wire.LockProbeAck{Seq: m.Seq})
		}
	}()
}

// The rest of this file needs an exclusive operation.

// OnQueued notes a waiter's place, which is declared with it to the next holder of the rank.
func (l *Locks) OnQueued(s *session.Session, m *wire.LockQueued) {
	if cl := s.Read(m.Tid); cl != nil && cl.Req.Op == wire.OpSetlk {
		cl.Req.Lock.Ticket = m.Ticket
	}
}

// move is files with locks that may go from one rank to another. The client tells the other rank what
// it holds and awaits there, now and after each reconnect, until the files have gone or stay for good.
// So whichever of the two ranks dies, the one that owns the files hears of the locks.
type move struct {
	*wire.LocksLeave
	from     *session.Session
	declared bool // at least once
}

// OnLeave begins a move. The files may have come from a third rank that has not said so yet.
func (l *Locks) OnLeave(s *session.Session, m *wire.LocksLeave) {
	if m.To < 0 || m.To >= wire.MaxRanks || m.To == s.Rank {
		return
	}
	for _, ino := range m.Inos {
		in := l.Inodes.Get(ino)
		if in != nil {
			l.Requests.HeardAt(in, s)
		}
		l.Return(ino, in)
	}
	to, mv := l.Sessions.With(m.To), &move{LocksLeave: m, from: s}
	if l.coming == nil {
		l.coming = map[*session.Session][]*move{}
	}
	l.coming[to] = append(slices.DeleteFunc(l.coming[to], func(old *move) bool { return old.Dir == m.Dir }), mv)
	if to.IsOpen() {
		l.declare(to, mv)
	}
}

// Evicted forgets the moves and the delegations.
func (l *Locks) Evicted() {
	l.coming = nil
	l.delegations = nil
}

// DeclareMoves tells a rank with which a session begins, or begins again, of the locks that may come.
func (l *Locks) DeclareMoves(to *session.Session) {
	if len(l.coming[to]) == 0 {
		return
	}
	l.coming[to] = slices.DeleteFunc(l.coming[to], func(mv *move) bool {
		stays := func(ino wire.Ino) bool { in := l.Inodes.Get(ino); return in != nil && in.At == mv.from }
		return !slices.ContainsFunc(mv.Inos, stays) && len(l.waiters(to, mv)) == 0
	})
	for _, mv := range l.coming[to] {
		l.declare(to, mv)
	}
}

// Reconnected declares the moves that began while the session waited for the answer to its reconnect.
func (l *Locks) Reconnected(to *session.Session) {
	for _, mv := range l.coming[to] {
		if !mv.declared {
			l.declare(to, mv)
		}
	}
}

// waiters lists the waits for locks of a move's files, which will be redirected.
func (l *Locks) waiters(to *session.Session, mv *move) (waits []wire.ReconnectLock) {
	moving := slices.Sorted(slices.Values(mv.Inos))
	for _, s := range l.Sessions.All() {
		if s == to && s.Reconnecting() {
			continue // they are declared like any other
		}
		for _, cl := range s.Reads() {
			r := cl.Req
			if _, moves := slices.BinarySearch(moving, r.Ino); moves && r.Op == wire.OpSetlk && r.Lock.Wait && r.Lock.Ticket != 0 {
				waits = append(waits, wire.ReconnectLock{Ino: r.Ino, Lock: r.Lock, Waiting: true})
			}
		}
	}
	return waits
}

func (l *Locks) declare(to *session.Session, mv *move) {
	const perMessage = 1000
	mv.declared = true
	var locks []wire.ReconnectLock
	for _, ino := range mv.Inos {
		if in := l.Inodes.Get(ino); in != nil && in.At == mv.from {
			for held := range in.Locks.All() {
				locks = append(locks, wire.ReconnectLock{Ino: ino, Lock: held})
			}
		}
	}
	locks = append(locks, l.waiters(to, mv)...)
	for m := (wire.LocksComing{Dir: mv.Dir, Attempt: mv.Attempt}); !m.Last; m.Part++ {
		n := min(len(locks), perMessage)
		m.Locks, m.Last, locks = locks[:n], n < perMessage, locks[n:]
		to.Send(new(m))
	}
}
