// Package reply applies the replies of ranks to the caches of inodes and names, in the order of each
// session, and then wakes the caller.
package reply

import (
	"fmt"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Applier implements request.Replies.
type Applier struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Caps     *capability.Manager
	// Created is told when a file's creation is durable.
	Created func(*inode.Inode)
	// Delegated takes a delegation, before the cap that shows it.
	Delegated func(s *session.Session, dir *inode.Inode, m *wire.Reply)
}

// Inodes are those that a request and its reply name, locked. Each may be nil.
type Inodes struct {
	Named, NewDir     *inode.Inode
	Dir, Dir2, Target *inode.Inode
}

// lock returns the inodes of a reply, all locked at once.
func (a *Applier) lock(o *op.Op, r *wire.Request, m *wire.Reply) (x Inodes) {
	t := a.Inodes
	dirOf := func(st *wire.InodeStat) *inode.Inode {
		if st == nil || t.PartOf(st.Ino) != nil {
			return nil
		}
		return t.LockBy(o, t.Ensure, st.Ino)
	}
	for gaps := o.Gaps() - 1; gaps != o.Gaps(); {
		gaps = o.Gaps()
		x = Inodes{Dir: dirOf(m.Dir), Dir2: dirOf(m.Dir2)}
		if f := m.Far; m.Target != nil {
			x.Target = t.LockBy(o, t.Ensure, m.Target.Ino)
		} else if f != nil && m.Errno == 0 && f.Rank >= 0 && f.Rank < wire.MaxRanks {
			x.Target = t.LockBy(o, t.Ensure, f.Ino)
		}
		x.Named, x.NewDir = t.LockBy(o, t.Directory, r.Ino), t.LockBy(o, t.Directory, r.NewDir)
	}
	return x
}

// Answered takes a reply.
func (a *Applier) Answered(o *op.Op, cl *request.Call, m *wire.Reply) {
	defer o.Unlock(o.Mark())
	a.ran(o, cl, m.Errno)
	if cl.Reply != nil {
		// Its caller has long returned, but the caps are new. They are the first of a replayed create.
		for _, st := range [...]*wire.InodeStat{m.Dir, m.Target} {
			if st != nil && st.Cap != nil {
				a.Inodes.Visit(o, st.Ino, func(in *inode.Inode) {
					in.HideReplayed(st)
					a.Caps.ApplyStat(cl.Session, in, st)
					in.Changed.Wake()
				})
			}
		}
	} else if m.Errno != uint32(syscall.ESTALE) || !a.Requests.RetryAtHome(cl) {
		a.Complete(o, cl, m)
	}
}

// Complete applies the first reply to a call, and wakes its caller.
func (a *Applier) Complete(o *op.Op, cl *request.Call, m *wire.Reply) {
	if m.Errno == uint32(syscall.ESTALE) {
		a.answerAsRemoved(cl.Req, m)
	}
	x := a.lock(o, cl.Req, m)
	cl.Reply = m
	if m.Delegation != nil && x.Target != nil {
		a.Delegated(cl.Session, x.Target, m)
	}
	a.Apply(o, cl, x)
	noteOwnChange(cl, x)
	a.awaitConfirmation(cl)
	a.SaveOutcome(cl)
	if cl.Target != nil && m.Early && session.MakesFile(cl.Req.Op) {
		cl.Target.Changes.BeginCreation(&cl.Call)
	}
	if cl.OnReply != nil {
		cl.OnReply(x.Named)
	}
	if cl.Abandoned && cl.Target != nil {
		cl.Target.Unref()
		cl.Target = nil
	}
	close(cl.Done)
}

// noteOwnChange lets a survey tell this client's changes from those of others.
func noteOwnChange(cl *request.Call, x Inodes) {
	r, m := cl.Req, cl.Reply
	if !r.Op.Mutates() || m.Errno != 0 || m.Existed {
		return
	}
	made := session.MakesFile(r.Op) || r.Op == wire.OpMkdir || r.Op == wire.OpSymlink || r.Op == wire.OpMknod
	for _, in := range [...]*inode.Inode{x.Target, x.Dir, x.Dir2} {
		if in != nil {
			in.NoteOwnChange(made && in == x.Target)
		}
	}
}

// SaveOutcome records the outcome of a call for a successor process, before the rank may forget it.
func (a *Applier) SaveOutcome(cl *request.Call) {
	if cl.SavedUnlock != nil {
		a.Env.State.Locks.Remove(cl.SavedUnlock)
	}
	switch p := cl.Progress; {
	case p == nil || !cl.Req.Op.Mutates():
	case cl.Reply.Errno != 0 || cl.Reply.Existed:
		p.Stage = mountstate.Repeatable
	default:
		if cl.Target != nil {
			p.Ino = cl.Target.Ino
		}
		p.Stage = mountstate.Applied
	}
}

// answerAsRemoved rewrites ESTALE for an inode that no cap has kept. Another host has removed it, but
// it may still be a working directory or behind an O_PATH descriptor. As on a local file system it has
// its attributes, a link count of 0 and no entries. It needs an exclusive operation.
func (a *Applier) answerAsRemoved(r *wire.Request, m *wire.Reply) {
	// Besides a surrendered cap, that of a directory ends with a migration, even if it is open.
	purged := func(in *inode.Inode) bool {
		return in != nil && (in.Cap.ID() == 0 && in.Cap.Surrendered() || in.IsDir() && in.Kernel.Lookups() > 0)
	}
	switch in := a.Inodes.Get(r.Ino); {
	case !purged(in):
		if purged(a.Inodes.Get(r.NewDir)) {
			m.Errno = uint32(syscall.ENOENT)
		}
	case r.Op == wire.OpGetattr || r.Op == wire.OpGetxattrs:
		m.Errno, m.Target = 0, &wire.InodeStat{Ino: in.Ino, Valid: wire.MaskAll, Attr: in.Attr, TruncSeq: in.TruncSeq,
			TimeSeq: in.TimeSeq, HasACL: in.HasACL, HasXattrs: true, Xattrs: in.Xattrs}
		m.Target.Attr.Nlink = 0
	case r.Op == wire.OpReaddir:
		m.Errno, m.End = 0, true
	case dentry.NamesEntry(r.Op) && r.Name != "." && r.Name != "..": // a file handle stays stale
		m.Errno = uint32(syscall.ENOENT)
	}
}

// ran notes that the rank has run an asynchronous request, if cl is one. Locking its directory waits
// until the caller has applied its prediction.
func (a *Applier) ran(o *op.Op, cl *request.Call, errno uint32) {
	if !cl.Async || cl.Awaits[0] == nil {
		return
	}
	for _, in := range cl.Awaits {
		if in == nil {
			continue
		}
		mark := in.Lock(o)
		if errno != 0 { // the cache shows a change that has not happened
			a.Caps.Void(in, false)
			in.MarkStale(^wire.MaskFile)
			if in.IsDir() {
				in.MarkStale(wire.MaskFile)
			}
		}
		truncates := cl.Req.Op == wire.OpSetattr && cl.Req.Set&wire.SetSize != 0
		if truncates && in.Changes.EndAsyncTruncate() {
			if in.Use.ParkedReads()+in.Use.ParkedWrites() > 0 { // a grant for them may have been ignored
				a.Caps.Update(in)
			}
		}
		if in.Changes.EndAsync() {
			in.Changed.Wake()
		}
		in.Unref()
		o.Unlock(mark)
	}
	cl.Awaits = [4]*inode.Inode{}
}

// Settled notes that a request is durable, has failed, or belongs to an evicted session.
func (a *Applier) Settled(o *op.Op, cl *request.Call, errno uint32) {
	a.ran(o, cl, errno)
	if errno != 0 && cl.Reply != nil { // an asynchronous or replayed request
		cause := fmt.Errorf("%w: the rank refused the change (%s)", syscall.EIO, syscall.Errno(errno).Error())
		a.Lost(o, a.Describe(cl), loss.Entry{Path: a.PathOf(cl.Req), Cause: cause, FailsSyncs: true})
	}
	a.confirm(cl)
	if session.MakesFile(cl.Req.Op) {
		a.Inodes.Visit(o, cl.Req.GivenIno, func(in *inode.Inode) {
			if in.Changes.EndCreation(&cl.Call) {
				a.Created(in)
				in.Changed.Wake()
			}
		})
	}
	a.countReplay(o, cl, false)
}

// Replayed notes that a request was sent to the rank's next holder.
func (a *Applier) Replayed(o *op.Op, cl *request.Call) { a.countReplay(o, cl, true) }

func (a *Applier) countReplay(o *op.Op, cl *request.Call, replay bool) {
	if cl.Replay == replay {
		return
	}
	cl.Replay = replay
	for _, ino := range [...]wire.Ino{cl.Req.Ino, cl.Req.NewDir, cl.Req.Other, cl.Req.GivenIno} {
		a.Inodes.Visit(o, ino, func(in *inode.Inode) {
			if replay {
				in.Changes.BeginReplay()
			} else {
				in.Changes.EndReplay()
			}
		})
	}
}
