package client

import (
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// File locks are the rank's; the client keeps what it was granted, to declare it again to a
// new incarnation and to know which owners still hold something (B8).

// EndOfFile as the End of a lock.
const EndOfFile = 1<<63 - 1

// Setlk takes, changes or drops a lock. With Wait it may take long; a signal ends it, and
// the rank is told to take the waiter back.
func (c *Client) Setlk(k *Caller, f *File, l wire.FileLock) error {
	c.mu.Lock()
	defer c.unlockFlush()
	in := f.in
	c.ref(in)
	defer c.unref(in)
	if err := c.orderAfterUnlocks(k, in.ino); err != nil {
		return err
	}
	if f.gen < in.lostGen {
		return ErrLost
	}
	if l.Wait && k.Progress != nil && k.Progress.Stage == mountstate.Locking {
		l.Ticket = 1 // any ticket tells the rank that a cancel must free the place that it has kept
	}
	in.lockUID = k.UID
	cl := c.startLock(in, &wire.Request{Op: wire.OpSetlk, Ino: in.ino, Lock: l, UID: k.UID, GID: k.GID, PID: k.PID}, k.Progress)
	if !l.Wait {
		return c.finish(k, cl)
	}
	c.unlockFlush()
	cancelled := false
	k.why = reason{kind: waitRequest, call: cl}
	w := c.lieDown(k)
	select {
	case <-cl.done:
		c.getUp(k, w)
	case <-k.Cancel:
		c.getUp(k, w)
		cancelled = true
	case <-c.closed:
		c.getUp(k, w)
		c.mu.Lock()
		cl.progress = nil
		return ErrClosed
	}
	c.mu.Lock()
	if cancelled && c.bugs.skipsLockCancel() {
		cl.progress = nil
		return ErrInterrupted
	}
	if cancelled && cl.reply == nil && cl.err == nil {
		// The rank answers EINTR, or has granted it: its answer decides. A grant that crossed
		// the cancel stands, as a signal after the fact. Who is killed does not wait for it.
		cl.undo = true
		c.cancelLock(cl)
	}
	return c.finish(k, cl)
}

// startLock sends a request for a lock.
func (c *Client) startLock(in *Inode, r *wire.Request, progress *mountstate.Progress) *call {
	lost := in.locks.Weaken(in.lockMirror(), r.Lock)
	cl := c.startFor(r, progress)
	cl.lost, cl.vers = lost, in.locks.Version()
	if r.Lock.Wait {
		cl.asked = c.now()
	}
	return cl
}

// lockWaitedUs is the age of a blocking lock request, by which ranks find the newest wait of a cycle.
func (c *Client) lockWaitedUs(cl *call) uint64 {
	if !cl.req.Lock.Wait {
		return 0
	}
	return uint64(c.now()-cl.asked) / 1000
}

// lockReplied records what the rank answered, in the order of its answers: the next rank
// hears of a lock from here, or of its waiter, at every moment.
func (c *Client) lockReplied(cl *call) {
	c.closes.remove(cl)
	in := c.inodes[cl.req.Ino]
	if in == nil {
		return
	}
	switch l := cl.req.Lock; {
	case cl.reply.Errno == 0:
		l.Ticket = cl.reply.Lock.Ticket
		in.locks.Grant(in.lockMirror(), l)
	case !l.Flock && cl.vers == in.locks.Version():
		for _, h := range cl.lost { // refused: the owner has what it had
			in.locks.Grant(in.lockMirror(), h)
		}
	}
}

// onLockQueued notes a waiter's place: it is declared with it to the next rank.
func (c *Client) onLockQueued(s *session, m *wire.LockQueued) {
	if cl := s.reads[m.Tid]; cl != nil && cl.req.Op == wire.OpSetlk {
		cl.req.Lock.Ticket = m.Ticket
	}
}

// cancelLock asks the rank to take a waiting lock back. While there is no session nothing is
// said: the next rank does not hear of the waiter.
func (c *Client) cancelLock(cl *call) {
	if cl.s.state == sessOpen {
		cl.s.send(0, &wire.LockCancel{Tid: cl.req.Tid, Ino: cl.req.Ino, Lock: cl.req.Lock})
	}
}

// undoLock gives back what was granted to somebody who was killed meanwhile.
func (c *Client) undoLock(cl *call) {
	l := cl.req.Lock
	if cl.req.Op != wire.OpSetlk || cl.reply.Errno != 0 || l.Type == wire.LockUnlock {
		return
	}
	l.Type, l.Wait = wire.LockUnlock, false
	c.startUnlock(cl.req.Ino, l)
}

// Getlk returns the first lock that stands against l; Type Unlock when none does.
func (c *Client) Getlk(k *Caller, f *File, l wire.FileLock) (wire.FileLock, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	if err := c.orderAfterUnlocks(k, f.in.ino); err != nil {
		return wire.FileLock{}, err
	}
	cl, err := c.do(k, &wire.Request{Op: wire.OpGetlk, Ino: f.in.ino, Lock: l})
	if err != nil {
		return wire.FileLock{}, err
	}
	return cl.reply.Lock, nil
}

// UnlockOwner drops everything that owner holds on f's inode in one of the two name spaces.
// It waits for nothing, and asks nothing when the owner holds nothing.
func (c *Client) UnlockOwner(f *File, owner uint64, flock bool) {
	c.mu.Lock()
	in := f.in
	l := wire.FileLock{Owner: owner, Flock: flock, End: EndOfFile}
	if in.locks.HasOwner(owner, flock) {
		c.startUnlock(in.ino, l)
	}
	c.unlockFlush()
}

// Holds reports whether owner holds a range lock on f's inode.
func (c *Client) Holds(f *File, owner uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f.in.locks.HasOwner(owner, false)
}

// LockTickets lists the process and the ticket of each lock that this client holds on ino.
func (c *Client) LockTickets(ino wire.Ino, fn func(*wire.FileLock)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.inodes[ino]; in != nil {
		for l := range in.locks.All() {
			fn(&l)
		}
	}
}
