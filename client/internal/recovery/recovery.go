// Package recovery keeps the cache true when a session lapses, reconnects, ends or is evicted. It
// implements session.Cache, and runs exclusively.
package recovery

import (
	"cmp"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/wire"
)

// Kernel is the kernel's cache, as far as it rests on sessions.
type Kernel interface {
	VoidAttrs(o *op.Op, in *inode.Inode)
	Expire(o *op.Op, dir *inode.Inode, pass func(name string) bool)
	ExpireLeased(o *op.Op)
	LosePages(o *op.Op, in *inode.Inode) (authors []author.Author)
}

// Recovery is that of one client.
type Recovery struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Replies  *reply.Applier
	Caps     *capability.Manager
	Data     *writeback.Writer
	Quotas   interface{ Reset() }
	Locks    *filelock.Locks
	Kernel   Kernel
	// Redial replaces the object store by that of the present instance.
	Redial func()

	reclaim *reclaim // nil unless the client has just been evicted
}

// Dialing waits until the kernel trusts nothing that the new link's rank will not know of.
func (r *Recovery) Dialing(o *op.Op) {
	if r.reclaim != nil {
		o.Await(r.reclaim.forgotten)
	}
	r.Kernel.ExpireLeased(o)
}

// Opened follows the start of a session.
func (r *Recovery) Opened(s *session.Session, m *wire.SessionOpened) {
	if r.reclaim != nil {
		r.reclaim.opened(s, m)
	}
	if m.RootStat.Ino != 0 {
		r.Caps.ApplyStat(s, r.Inodes.Ensure(m.RootStat.Ino), &m.RootStat)
	}
	r.Locks.DeclareMoves(s)
}

// Lapsed voids what the rank may have taken back from a silent client (K2).
func (r *Recovery) Lapsed(s *session.Session, stale bool) {
	for in := range r.Inodes.All {
		if in.At == s {
			r.Caps.Void(in, stale)
			in.Kernel.AfterOutage()
		}
	}
}

// Declare lists the caps and locks for a new holder of the rank, which knows of no lease.
func (r *Recovery) Declare(s *session.Session, d *session.Declaration) {
	if !s.Usable() {
		r.Lapsed(s, true) // the old holder may have given those caps to others
	}
	r.Locks.ForgetDelegations(s)
	r.Locks.DeclareMoves(s)
	for in := range r.Inodes.All {
		if in.LeasesFrom(s) {
			in.Dir.Names.UnleaseAll()
		}
		if at := in.Location(); in.At == s && in.Cap.ID() != 0 {
			d.AddCap(wire.ReconnectCap{Ino: in.Ino, Parent: at.Parent, Name: at.Name, Issued: in.Cap.Implemented(),
				Wanted: in.Wanted(), Size: in.Attr.Size, Mtime: in.Attr.Mtime, Region: in.Cap.Region(), Writer: in.Use.Writer()})
		}
		if in.At == s && (!in.Stranded || !r.reclaim.files[in].unlocked) {
			for l := range in.Locks.All() {
				d.AddLock(wire.ReconnectLock{Ino: in.Ino, Lock: l})
			}
		}
	}
	r.Quotas.Reset()
}

// Reconnected sends the updates that found no open session.
func (r *Recovery) Reconnected(s *session.Session) {
	r.Locks.Reconnected(s)
	for in := range r.Inodes.All {
		if in.At == s && r.Inodes.Active.Has(in) {
			in.Cap.ForgetReported()
		}
		if in.At == s && in.Cap.Unsent() {
			r.Caps.Update(in)
		}
	}
}

// Stopped turns to rank 0, which knows who owns what the rank had.
func (r *Recovery) Stopped(s *session.Session, unanswered []*session.Call) {
	first := r.Sessions.With(0)
	for in := range r.Inodes.All {
		if in.At == s {
			r.Caps.MoveTo(in, first)
		}
		if in.Dir != nil {
			in.Dir.Parts.Lose(func(p *dentry.Part) bool { return p.Rank == s.Rank })
		}
	}
	for _, cl := range unanswered {
		if dir := r.Inodes.PartOf(cl.Req.Ino); dir != nil {
			r.Requests.Restart(request.Of(cl), dir.At, dir.Ino)
		} else {
			r.Requests.Restart(request.Of(cl), first, cl.Req.Ino)
		}
	}
}

// Wake makes waiting operations look again. Without all it does not visit every cached inode.
func (r *Recovery) Wake(all bool) {
	for _, w := range r.Env.Waits.All() {
		if in := r.Inodes.Get(cmp.Or(w.Why.Ino, w.Ino)); in != nil {
			in.Changed.Wake()
		}
	}
	if all {
		for in := range r.Inodes.All {
			in.Changed.Wake()
		}
	}
}

// Evicted drops all that the old instance had with every rank: caps, leases, locks, unsafe requests and
// dirty fields. With inherit it reclaims what it can. Every file that loses something gets an error.
func (r *Recovery) Evicted(o *op.Op, inherit bool) {
	next := r.beginReclaim(o, inherit)
	r.Sessions.Restart(inherit)
	next.life = r.Sessions.Life
	r.Redial()
	r.Quotas.Reset()
	r.Data.Reset()
	r.Locks.Evicted()
	var trusted []*inode.Inode
	for in := range r.Inodes.All {
		r.Caps.Void(in, true)
		r.Caps.Forget(in)
		r.Data.Inline.Drop(in)
		r.Inodes.Active.Remove(in)
		in.Dirty.Evicted()
		in.ForgetWrites()
		in.ForgetTruncations()
		in.Inline.EndSend()
		in.Changes.Evicted()
		in.Kernel.AfterOutage()
		in.Save()
		if in.Kernel.Known() || in.Kernel.AttrsUntil() != 0 {
			trusted = append(trusted, in)
			in.Kernel.VoidAttrs()
		}
	}
	if state := r.Env.State; state != nil {
		for _, l := range state.Locks.All() {
			if l.Type == wire.LockUnlock { // of the evicted instance
				state.Locks.Remove(l)
			}
		}
	}
	go r.Env.Exclusively(func(o *op.Op) { next.run(o, trusted) })
	r.Sessions.Wake(true)
}
