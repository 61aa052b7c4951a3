// Package delegation lets a client change directories that it uses alone before the rank has heard of
// it; see docs/internals/caps.md.
//
// A delegation is Fx on a directory. It is kept apart from the other bits, because no cache rests on
// it: the client can stop using it at any moment, in order with the requests that it has sent under it.
package delegation

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/delegationstate"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/ticket"
	"github.com/capstan-fs/capstan/wire"
)

const idleAfter = delegationstate.IdleAfter

// Kernel is the kernel's cache, as far as a change of entries concerns it.
type Kernel interface {
	VoidAttrs(o *op.Op, in *inode.Inode)
	Renaming(o *op.Op, cl *request.Call, from, to *inode.Inode)
	Expire(o *op.Op, dir *inode.Inode, pass func(name string) bool)
	// NeedsHold reports whether the rank must hide a change of a name until the kernel has applied it.
	NeedsHold(o *op.Op, r *wire.Request, dir *inode.Inode, name string) bool
	// Held follows the reply that grants such a hold, and ends the hold in time.
	Held(o *op.Op, cl *request.Call)
}

// Manager runs the changes of one client, asynchronously where it can.
type Manager struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Caps     *capability.Manager
	Replies  *reply.Applier
	Quotas   interface{ Join(*inode.Inode, bool) }
	Kernel   Kernel
	Dirs     *inode.Set // whose delegations are held
	Enabled  bool
	Ops      atomic.Uint64 // asynchronous ones

	usedAt atomic.Int64 // roughly when any delegation last was; 0 after a refusal
	ranks  [wire.MaxRanks]rank
}

// rank is what one has delegated besides directories. A request is queued under its lock, because the
// rank expects the numbers in order, and all of them before it is asked for more.
type rank struct {
	mu           lock.Component
	link         uint64 // the session's LinkGen, to which the rest belongs
	nextIno, end wire.Ino
	tickets      []*wire.FileTicket // of the numbers from nextIno on
	refused      bool               // it delegates nothing to this client
	refill       *request.Call      // asks for numbers
}

// lockRank forgets what an earlier holder of the rank has said.
func (m *Manager) lockRank(s *session.Session) *rank {
	r := &m.ranks[s.Rank]
	r.mu.Lock()
	if r.link != s.LinkGen {
		r.link, r.nextIno, r.end, r.refused = s.LinkGen, 0, 0, false
	}
	return r
}

// RenewTickets converts those of the unused numbers to a generation of the CA. It is called without locks.
func (m *Manager) RenewTickets(generation uint64, exchange ticket.Exchange) error {
	for i := range m.ranks {
		r := &m.ranks[i]
		r.mu.Lock()
		old := slices.DeleteFunc(slices.Clone(r.tickets), func(t *wire.FileTicket) bool { return t == nil || t.NextCA == generation })
		r.mu.Unlock()
		if len(old) == 0 {
			continue
		}
		converted, err := exchange(old)
		if err != nil {
			return err
		}
		successor := make(map[*wire.FileTicket]*wire.FileTicket, len(old))
		for j, t := range old {
			successor[t] = converted[j]
		}
		r.mu.Lock()
		for j, t := range r.tickets {
			r.tickets[j] = cmp.Or(successor[t], t)
		}
		r.mu.Unlock()
	}
	return nil
}

// Granted takes a delegation from a reply.
func (m *Manager) Granted(s *session.Session, dir *inode.Inode, reply *wire.Reply) {
	d, r := reply.Delegation, m.lockRank(s)
	if d.Inos > 0 {
		r.nextIno, r.end, r.tickets = d.FirstIno, d.FirstIno+wire.Ino(d.Inos), d.Tickets
	}
	r.mu.Unlock()
	if dir.At == s {
		m.take(dir, d.Layout, reply.InlineMax)
	}
}

func (m *Manager) take(dir *inode.Inode, layout wire.Layout, inlineMax uint32) {
	dir.AsDir().Delegation.Grant(dir.At.LinkGen, layout, inlineMax, m.Env.Now())
	m.Dirs.Add(dir)
}

// End stops using a delegation. The next update or release tells the rank.
func (m *Manager) End(dir *inode.Inode) {
	if dir.Dir != nil && dir.Dir.Delegation.End() {
		dir.Dir.Unapplied.Take()
		m.Dirs.Remove(dir)
	}
}

// lose is End while the directory is still in use.
func (m *Manager) lose(dir *inode.Inode) {
	dir.Dir.Delegation.Lose()
	m.Dirs.Remove(dir)
}

// giveBack saves the rank a revoke.
func (m *Manager) giveBack(dir *inode.Inode) {
	if dir.Delegated() {
		m.lose(dir)
		dir.Dir.Unapplied.Take()
		m.Caps.Update(dir)
	}
}

// Tick returns idle delegations, so that a client that falls silent is not evicted for them.
func (m *Manager) Tick(o *op.Op, now int64) {
	for dir := range m.Dirs.Each(o) {
		if held := dir.Delegated(); !held || dir.Dir.Delegation.Idle(now) {
			m.End(dir)
			if held {
				m.Caps.Update(dir)
			}
		}
	}
}

// Filter removes Fx from the cap of a directory. It reports whether the rank counts on a delegation
// that has been returned, because the message crossed that.
func (m *Manager) Filter(dir *inode.Inode, c *wire.Cap) (stale bool) {
	shown := c.Pending.Has(caps.FileExcl)
	c.Pending &^= caps.FileExcl
	if !shown && dir.Delegated() {
		m.lose(dir)
		if dir.Dir.Unapplied.Any() {
			dir.Cap.ForceRevoke()
		}
	}
	return shown && !dir.Delegated()
}

// wants counts a change of a directory that is not delegated.
func (m *Manager) wants(dir *inode.Inode) bool {
	now, last := m.Env.Now(), m.usedAt.Load()
	eager := dir.HasFs() && last != 0 && now-last < idleAfter
	eager = eager || len(dir.Listing()) > dentry.PageRows // the change could cost a listing of several requests
	if !dir.Dir.Delegation.Wants(now, eager) {
		return false
	}
	r := m.lockRank(dir.At)
	defer r.mu.Unlock()
	return !r.refused
}

// ask asks for the delegation of dir, and for inode numbers if none is left.
func (m *Manager) ask(o *op.Op, dir *inode.Inode) error {
	dir.Ref()
	defer dir.Unref()
	s, cl := dir.At, m.Requests.For(o, &wire.Request{Op: wire.OpDelegate, Ino: dir.Ino})
	cl.Progress = nil
	r := m.lockRank(s)
	if refill := r.refill; r.nextIno == r.end && refill != nil && !op.Fired(refill.Done) {
		r.mu.Unlock()
		return o.Wait(refill.Reason(), refill.Done) // a second range would replace the first
	} else if r.nextIno == r.end {
		cl.Req.Max, r.refill = wire.MaxDelegatedInos, cl
	}
	m.Requests.Start(cl, dir)
	r.mu.Unlock()
	defer cl.Release()
	var refusal syscall.Errno
	if err := m.Requests.Finish(o, cl); !errors.As(err, &refusal) {
		return err
	}
	if refusal == syscall.EAGAIN { // the client is alone there, but lacks Fs
		if err := m.Requests.Refresh(o, dir, inode.StatMask); err == nil && dir.HasFs() {
			return nil
		} else if err != nil && !errors.As(err, &refusal) {
			return err
		}
	}
	m.usedAt.Store(0)
	if refusal == syscall.ENOSYS {
		r = m.lockRank(s)
		r.refused = true
		r.mu.Unlock()
	}
	if dir.Delegated() {
		m.giveBack(dir)
	} else {
		dir.Dir.Delegation.Refused()
		m.Dirs.Remove(dir)
	}
	return nil
}
