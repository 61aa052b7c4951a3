// Package request sends a request to the rank that owns what it names, follows redirects, and waits
// for the reply. Package reply applies that to the cache.
package request

import (
	"context"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Replies applies what becomes of calls; see session.Owner.
type Replies interface {
	Answered(o *op.Op, cl *Call, m *wire.Reply)
	Settled(o *op.Op, cl *Call, errno uint32)
	Replayed(o *op.Op, cl *Call)
}

// Sender sends the requests of one client.
type Sender struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Pacer    *pace.Pacer // is charged for each request; may be nil
	Replies  Replies
	// HeardAt notes that a redirect names the rank of s as an inode's owner.
	HeardAt func(in *inode.Inode, s *session.Session) bool
	// PagesWait: READs for the kernel's pages wait for Fr, so a stat need not make a writer flush.
	PagesWait bool
	// Read may run a lookup or a listing in place of Do, and otherwise returns nil. It may be nil.
	Read func(*op.Op, *wire.Request) (*Call, error)

	moves atomic.Uint64 // counts own changes that make replies in flight outdated
	holds holds
}

// Call is a request with what the cache needs to judge its reply.
type Call struct {
	session.Call
	Target *inode.Inode // of the reply, with a reference that Finish passes to the caller
	Age    dentry.Age   // of a listing
	Replay bool         // the rank's next holder has yet to run it again

	// Awaits are the directories, the inode and the replaced inode of an asynchronous request. They
	// are referenced until the rank has run it.
	Awaits [4]*inode.Inode
	// OnReply runs when the first reply has been applied, before any later message. in is what the
	// request names, or nil.
	OnReply func(in *inode.Inode)
	// OnAbandon runs exclusively when the caller stops waiting.
	OnAbandon func()
	// Through is the open file of a program's lock request, and otherwise nil.
	Through *inode.Handle
	// SavedUnlock makes a successor process unlock, until there is a reply.
	SavedUnlock *mountstate.Lock

	// Unconfirmed tells a successor process of an early reply, until the change is durable.
	Unconfirmed *mountstate.Unconfirmed

	change   change
	sender   *Sender
	hops     int
	replacer wire.Ino
	moves    uint64 // of the Sender when it was sent
	gen      uint64 // of the directory's names then, if Fs was held
}

// Of returns the Call that a session's call is part of.
func Of(cl *session.Call) *Call { return cl.Owner.(*Call) }

func (cl *Call) Answered(o *op.Op, m *wire.Reply) {
	cl.number()
	if m.Errno == 0 && !m.Early {
		cl.NoteReached()
	}
	cl.sender.Replies.Answered(o, cl, m)
}

func (cl *Call) Settled(o *op.Op, errno uint32) {
	if errno == 0 {
		cl.NoteReached()
	}
	cl.sender.Replies.Settled(o, cl, errno)
}

func (cl *Call) Replayed(o *op.Op) { cl.sender.Replies.Replayed(o, cl) }

// Replaced records that a rename has moved an inode to a name that may have been in use.
func (cl *Call) Replaced(by wire.Ino) { cl.replacer = by }

// Replacer returns that inode, or 0.
func (cl *Call) Replacer() wire.Ino { return cl.replacer }

// Predates reports whether the reply may be older than a change of this client in dir: an asynchronous
// one, or a rename that another rank has answered.
func (cl *Call) Predates(dir *inode.Inode) bool { return dir.Dir != nil && cl.moves < dir.Dir.Moved }

// PredatesFs reports whether the reply may be older than the directory's Fs, which another rank has sent.
func (cl *Call) PredatesFs(dir *inode.Inode) bool {
	return (cl.Session != dir.At || dir.Borrowed()) && cl.gen != dir.AsDir().Names.Gen()
}

// Outdate makes the replies in flight predate a change of dir that has been queued or answered.
func (s *Sender) Outdate(dir *inode.Inode) { dir.AsDir().Moved = s.moves.Add(1) }

// Release ends the reference to the target. It accepts nil.
func (cl *Call) Release() {
	if cl != nil && !cl.Abandoned && cl.Target != nil {
		cl.Target.Unref()
		cl.Target = nil
	}
}

// New returns a call that is not started.
func (s *Sender) New(r *wire.Request) *Call {
	cl := &Call{Call: session.Call{Req: r, Done: make(chan struct{})}, sender: s}
	cl.Owner = cl
	return cl
}

// Served returns a call whose reply Sender.Read has applied itself. It takes over the reference to target.
func Served(r *wire.Request, m *wire.Reply, target *inode.Inode, age dentry.Age) *Call {
	return &Call{Call: session.Call{Req: r, Reply: m}, Target: target, Age: age}
}

// For returns a call in the name of o's caller. That ends the hold of the caller's last change, which the
// call might otherwise wait for.
func (s *Sender) For(o *op.Op, r *wire.Request) *Call {
	s.EndHold(o.PID, nil)
	cl := s.New(r)
	r.UID, r.GID, r.PID, cl.Progress = o.UID, o.GID, o.PID, o.Progress
	r.Job = o.Job
	cl.attribute(o)
	return cl
}

// Route returns where a request goes, and the number that it names there. in is what it names, or nil.
func (s *Sender) Route(r *wire.Request, in *inode.Inode) (*session.Session, wire.Ino) {
	if in == nil {
		return s.Sessions.With(0), r.Ino
	}
	if in.Dir != nil {
		if p := in.Dir.Parts.Route(r); p != nil {
			return s.Sessions.With(p.Rank), p.Ino
		}
	}
	return in.At, in.Ino
}

// Start sends a call about in, which may be nil.
func (s *Sender) Start(cl *Call, in *inode.Inode) {
	if in != nil {
		in.Cap.CancelSurrender()
	}
	to, ino := s.Route(cl.Req, in)
	s.StartOn(cl, in, to, ino)
}

// StartOn sends a call to a given rank, which knows in by the number ino.
func (s *Sender) StartOn(cl *Call, in *inode.Inode, to *session.Session, ino wire.Ino) {
	if cl.refused(to) {
		return
	}
	if cl.Session == nil {
		s.Pacer.Charge(cl.Req.UID, pace.Ops, 1)
	}
	if cl.Session != nil || cl.Req.Ino != ino { // the caller may still read its request
		r := new(*cl.Req)
		r.Ino, r.PartEnd = ino, 0
		if cl.Session != nil {
			r.Release, r.Flags, r.WaitedUs = nil, r.Flags&session.KeptFlags, cl.WaitedUs(s.Env.Now())
		}
		if in != nil && in.HasParts() && in.Dir.Parts.Find(ino) != nil {
			r.PartEnd = in.Dir.Parts.Find(ino).To
		}
		cl.Req = r
	}
	cl.Req.Flags |= wire.ReqParted
	cl.moves, cl.gen = s.moves.Load(), 0
	if in != nil && in.Dir != nil && in.HasFs() {
		cl.gen = in.Dir.Names.Gen()
	}
	to.Start(&cl.Call)
}

// Tell sends a request about in for which nobody waits.
func (s *Sender) Tell(r *wire.Request, in *inode.Inode) {
	cl := s.New(r)
	cl.Abandoned = true
	s.Start(cl, in)
}

// Send starts a request of o's caller. It locks the inodes that the request names.
func (s *Sender) Send(o *op.Op, r *wire.Request) *Call {
	if to := s.Inodes.Lock(o, r.NewDir); to != nil {
		to.Cap.CancelSurrender()
	}
	cl := s.For(o, r)
	s.Start(cl, s.Inodes.Lock(o, r.Ino))
	return cl
}

// Finish waits for a call, and locks its target. An abandoned request lives on, and its reply is applied.
func (s *Sender) Finish(o *op.Op, cl *Call) error {
	if err := o.Wait(cl.Reason(), cl.Done); err != nil && cl.abandon(o) {
		return err
	}
	if cl.Target != nil {
		cl.Target.Lock(o)
	}
	if cl.Err != nil || cl.Reply.Errno == 0 {
		return cl.Err
	}
	return syscall.Errno(cl.Reply.Errno)
}

// FinishWithin is Finish that abandons the call after a short time, with context.DeadlineExceeded.
func (s *Sender) FinishWithin(o *op.Op, cl *Call, limit time.Duration) error {
	o.Blocked(cl.Reason(), func() {
		select {
		case <-cl.Done:
		case <-time.After(limit):
		}
	})
	if !op.Fired(cl.Done) && cl.abandon(o) {
		return context.DeadlineExceeded
	}
	return s.Finish(o, cl)
}

// abandon reports false if the call has ended after all.
func (cl *Call) abandon(o *op.Op) bool {
	defer o.SetExclusive(o.SetExclusive(true))
	if op.Fired(cl.Done) {
		return false
	}
	cl.Abandoned, cl.Progress = true, nil
	if cl.OnAbandon != nil {
		cl.OnAbandon()
	}
	return true
}

// Detach lets the kernel's request end before the call does. It may release the locks of o meanwhile.
func (cl *Call) Detach(o *op.Op) {
	defer o.SetExclusive(o.SetExclusive(true))
	cl.Progress = nil
}

// Do runs a request. The caller releases the call.
func (s *Sender) Do(o *op.Op, r *wire.Request) (*Call, error) {
	if s.Read != nil && (r.Op == wire.OpLookup || r.Op == wire.OpReaddir) {
		if cl, err := s.Read(o, r); cl != nil {
			return cl, err
		}
	}
	cl := s.Send(o, r)
	return cl, s.Finish(o, cl)
}

// Ask is Do for a caller that needs only the reply, which is nil after an error.
func (s *Sender) Ask(o *op.Op, r *wire.Request) (*wire.Reply, error) {
	defer o.Unlock(o.Mark())
	cl, err := s.Do(o, r)
	cl.Release()
	if err != nil {
		return nil, err
	}
	return cl.Reply, nil
}

// Run is Do for a caller that needs only the outcome.
func (s *Sender) Run(o *op.Op, r *wire.Request) error {
	_, err := s.Ask(o, r)
	return err
}
