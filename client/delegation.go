package client

import (
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A delegation is Fx on a directory. It is kept apart from the other bits, because no cache rests on
// it: the client can give it up at any moment, in order with the requests that it has sent under it.
// async.go uses delegations; see docs/internals/delegation.md.

const (
	delegationIdle = int64(500 * time.Millisecond) // it is returned after this long without a change

	// A client asks for one after firstStreak synchronous changes in a row. The number doubles, up to
	// maxBackoff times, when it is refused or lost before it has served worthwhileOps.
	firstStreak   = 2
	maxBackoff    = 9
	worthwhileOps = 8
)

// delegations is the client's state for all directories.
type delegations struct {
	enabled bool
	dirs    map[*Inode]struct{} // that it holds
	ops     uint64
}

// delegation is the state for one directory.
type delegation struct {
	link      uint64 // session.linkGen under which it was granted; 0: it is not held
	layout    wire.Layout
	inlineMax uint32
	usedAt    int64
	ops       int // under the delegation, or else synchronous ones in a row
	backoff   int
}

// asyncSession is the state for one rank.
type asyncSession struct {
	link          uint64 // session.linkGen to which the numbers and refused belong
	nextIno, end  wire.Ino
	tickets       []*wire.FileTicket // of the numbers from nextIno on
	refused       bool               // the rank delegates nothing to this client
	refill        *call              // asks for numbers
	unsafe, queue int                // requests that are not durable, and that wait for a flush
}

// SetAsync lets the client change directories that it uses alone before the rank has heard of it.
// Such a change is lost if the process ends within milliseconds.
func (c *Client) SetAsync(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.delegations.enabled = on
}

// delegated reports whether in is a directory whose delegation is held. It does not survive its link.
func (in *Inode) delegated() bool {
	return in.dir != nil && in.dir.delegation.link != 0 && in.dir.delegation.link == in.at.linkGen
}

// asyncState forgets what an earlier holder of the rank has said.
func (s *session) asyncState() *asyncSession {
	if a := &s.async; a.link != s.linkGen {
		a.link, a.nextIno, a.end, a.refused = s.linkGen, 0, 0, false
	}
	return &s.async
}

func (c *Client) holdDelegation(dir *Inode, layout wire.Layout, inlineMax uint32) {
	d := &dir.dirState().delegation
	if !dir.delegated() {
		d.link, d.ops = dir.at.linkGen, 0
	}
	d.layout, d.inlineMax, d.usedAt = layout, inlineMax, c.now()
	if c.delegations.dirs == nil {
		c.delegations.dirs = map[*Inode]struct{}{}
	}
	c.delegations.dirs[dir] = struct{}{}
}

// endDelegation stops using it. The next UPDATE or RELEASE tells the rank.
func (c *Client) endDelegation(dir *Inode) {
	if dir.dir != nil && dir.dir.delegation.link != 0 {
		dir.dir.delegation.link, dir.dir.delegation.ops = 0, 0
		delete(c.delegations.dirs, dir)
	}
}

// loseDelegation is endDelegation while the directory is still in use.
func (c *Client) loseDelegation(dir *Inode) {
	if d := &dir.dir.delegation; d.ops < worthwhileOps {
		d.backoff = min(d.backoff+1, maxBackoff)
	} else {
		d.backoff /= 2
	}
	c.endDelegation(dir)
}

// returnDelegation saves the rank a revoke. dir may be nil.
func (c *Client) returnDelegation(dir *Inode) {
	if dir != nil && dir.delegated() {
		c.loseDelegation(dir)
		c.update(dir, 0)
	}
}

// returnIdleDelegations keeps a client that falls silent from being evicted for them.
func (c *Client) returnIdleDelegations(now int64) {
	for dir := range c.delegations.dirs {
		if held := dir.delegated(); !held || now-dir.dir.delegation.usedAt >= delegationIdle {
			if c.endDelegation(dir); held {
				c.update(dir, 0)
			}
		}
	}
}

// takeDelegationBit removes Fx from the cap of a directory. It reports whether the rank counts on a
// delegation that has been returned, because the message crossed that.
func (c *Client) takeDelegationBit(dir *Inode, m *wire.Cap) (stale bool) {
	shown := m.Pending.Has(caps.FileExcl)
	m.Pending &^= caps.FileExcl
	if !shown && dir.delegated() {
		c.loseDelegation(dir)
	}
	return shown && !dir.delegated()
}

// wantsDelegation counts a change of a directory that is not delegated.
func (c *Client) wantsDelegation(dir *Inode) bool {
	d, now := &dir.dir.delegation, c.now()
	if now-d.usedAt >= delegationIdle {
		d.ops = 0
	}
	d.usedAt = now
	d.ops++
	return d.ops > firstStreak<<d.backoff && !dir.at.asyncState().refused
}

// askDelegation asks for that of dir, and for inode numbers if none is left. It drops the lock.
func (c *Client) askDelegation(k *Caller, dir *Inode) error {
	s, a := dir.at, dir.at.asyncState()
	r := &wire.Request{Op: wire.OpDelegate, Ino: dir.ino, UID: k.UID, GID: k.GID, PID: k.PID}
	if a.nextIno == a.end {
		if a.refill != nil && !a.refill.ended() { // a second range would replace the first
			k.why = reason{kind: waitRequest, call: a.refill}
			return c.await(k, a.refill.done)
		}
		r.Max = wire.MaxDelegatedInos
	}
	cl := c.start(r)
	defer c.doneWith(cl)
	if r.Max > 0 {
		a.refill = cl
	}
	var refusal syscall.Errno
	if err := c.finish(k, cl); !errors.As(err, &refusal) {
		return err
	}
	if refusal == syscall.ENOSYS {
		s.asyncState().refused = true
	}
	if dir.delegated() {
		c.returnDelegation(dir)
	} else {
		dir.dir.delegation.ops = 0
		c.loseDelegation(dir)
	}
	return nil
}

// onDelegated takes a grant in the order of the session, before the cap that shows it.
func (s *session) onDelegated(m *wire.Reply) {
	d := m.Delegation
	if d == nil || m.Target == nil {
		return
	}
	if a := s.asyncState(); d.Inos > 0 {
		a.nextIno, a.end, a.tickets = d.FirstIno, d.FirstIno+wire.Ino(d.Inos), d.Tickets
	}
	if dir := s.c.inodes[m.Target.Ino]; dir != nil && dir.at == s {
		s.c.holdDelegation(dir, d.Layout, m.InlineMax)
	}
}
