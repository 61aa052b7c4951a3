package delegation

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// Change runs a mutating request, asynchronously if it can. The inodes r.Ino and r.NewDir are locked
// and referenced. The caller releases the call.
func (m *Manager) Change(o *op.Op, r *wire.Request) (*request.Call, error) {
	if cl, err := m.TryAsync(o, r); cl != nil || err != nil {
		return cl, err
	}
	var entries []entry
	if r.Op.ChangesEntries() {
		if err := m.leave(o, r); err != nil {
			return nil, err
		}
		entries = m.beginOwnChange(o, r)
	}
	dir := m.Inodes.Lock(o, r.Ino)
	if dir != nil {
		m.release(o, dir, r)
	}
	cl := m.Requests.Send(o, r)
	if r.Op == wire.OpRename {
		m.Kernel.Renaming(o, cl, dir, m.Inodes.Lock(o, r.NewDir))
	}
	err := m.Requests.Finish(o, cl)
	m.endOwnChange(o, cl, entries)
	return cl, err
}

// TryAsync returns nil if the rank must decide. Otherwise the client has made the early reply itself,
// and from then on the request is kept and replayed like any other that is not durable.
func (m *Manager) TryAsync(o *op.Op, r *wire.Request) (cl *request.Call, err error) {
	r.UID, r.GID, r.PID = o.UID, o.GID, o.PID
	r.Job = o.Job
	for asks := 0; err == nil && m.Enabled && !m.Env.Leaving && m.Env.Wrong == 0 && m.Sessions.Denial == nil; {
		gaps := o.Gaps()
		p, ok := m.predict(o, r)
		if ok && !m.mayRunAhead(r, &p) && gaps == o.Gaps() {
			break
		}
		if gaps != o.Gaps() {
			continue
		} else if !ok && (asks > 0 || !lostFs(r, p.dir) || !m.wants(p.dir)) {
			break
		} else if !ok {
			asks, err = 1, m.ask(o, p.dir)
			continue
		}
		lacking := p.undelegated()
		if lacking == nil {
			if err := o.Admit(); err != nil {
				return nil, err
			}
			cl, full := m.start(o, r, &p)
			if cl != nil {
				return cl, nil
			} else if full != nil {
				err = o.Wait(op.Reason{Kind: op.ForJournal, Rank: p.dir.At.Rank}, full)
				continue
			}
		}
		if asks++; asks > 3 || lacking != nil && !m.wants(lacking) {
			break
		}
		err = m.ask(o, cmp.Or(lacking, p.dir))
	}
	return nil, err
}

// mayRunAhead reports whether the mount's key and options let a predictable request be asynchronous.
func (m *Manager) mayRunAhead(r *wire.Request, p *prediction) bool {
	// A truncation may wait for an update that has died with the process, and hold up the successor.
	truncates := r.Op == wire.OpSetattr && r.Set&wire.SetSize != 0
	if m.Env.State.KeepsMessages() && (truncates || !p.dir.At.Speaks(wire.Level6)) {
		return false
	}
	if key := m.Sessions.Identity; key == nil || !key.RootSquash {
		return true
	}
	for _, in := range [...]*inode.Inode{p.dir, p.newDir, p.in, p.replaced} {
		if in != nil && !r.SafeForSquashed(wire.Ownership{UID: in.Attr.UID, GID: in.Attr.GID}) {
			return false
		}
	}
	return wire.Ownership{UID: r.UID, GID: r.GID}.NotRoot()
}

// lostFs reports whether a change of entries cannot be predicted because another client has taken Fs on
// dir away. That one may be long gone, which the rank can tell.
func lostFs(r *wire.Request, dir *inode.Inode) bool {
	if !r.Op.ChangesEntries() || dir == nil || dir.Dir == nil {
		return false
	}
	lost := dir.Cap.ID() != 0 && !dir.HasFs()
	usedByOthers := dir.HasParts() || dir.Dir.Shared
	return lost && !usedByOthers && dir.At.IsOpen() && dir.At.Speaks(wire.Level3)
}

// MakesInode reports whether a request creates one in a directory.
func MakesInode(op wire.Op) bool { return op >= wire.OpCreate && op <= wire.OpSymlink }

// start queues a request and applies its outcome. Without a call, either the journal is behind and
// full says what to wait for, or there is no inode number.
func (m *Manager) start(o *op.Op, r *wire.Request, p *prediction) (cl *request.Call, full <-chan struct{}) {
	s, now, creates := p.dir.At, m.Env.Wall(), MakesInode(r.Op)
	if creates {
		p.in = m.Inodes.Blank(o)
	}
	cl = m.Requests.Completed(o, r)
	cl.Async, cl.Awaits = true, [...]*inode.Inode{p.dir, p.newDir, p.in, p.replaced}
	rank := m.lockRank(s)
	if full = s.AsyncFull(); full != nil || creates && !m.number(rank, p.in) {
		rank.mu.Unlock()
		return nil, full
	}
	r.Flags, r.Attr.Ctime, r.GivenIno = wire.ReqAsync, now, p.in.Ino
	if creates && CreatedType(r) == syscall.S_IFREG {
		r.Layout = new(p.dir.Dir.Delegation.Layout())
	}
	cl.Progress = o.Progress
	m.Requests.StartOn(cl, nil, s, r.Ino)
	rank.mu.Unlock()
	close(cl.Done)
	if at := m.Env.Now(); at-m.usedAt.Load() > idleAfter/8 {
		m.usedAt.Store(at)
	}
	m.Ops.Add(1)
	if r.Op == wire.OpRename {
		m.Kernel.Renaming(o, cl, p.dir, cmp.Or(p.newDir, p.dir))
	}
	noteUnapplied(o, r, p)
	m.apply(o, cl, p, now)
	m.Replies.SaveOutcome(cl)
	cl.Progress = nil // the kernel's request ends before the call does
	if session.MakesFile(r.Op) {
		p.in.Changes.BeginCreation(&cl.Call)
	}
	for i, in := range [...]*inode.Inode{p.dir, p.newDir, p.in, p.replaced} {
		if in == nil {
			continue
		}
		in.Ref()
		in.Changes.BeginAsync()
		if i < 2 {
			in.Dir.Delegation.Use(m.Env.Now())
			if r.Op.ChangesEntries() {
				m.Requests.Outdate(in)
			}
		}
	}
	return cl, nil
}

// number puts a new inode into the cache. That precedes its request, after which a revoke may come.
func (m *Manager) number(r *rank, in *inode.Inode) bool {
	if r.nextIno == r.end {
		return false
	}
	r.nextIno++
	if len(r.tickets) > 0 {
		m.Inodes.Tickets.Put(r.nextIno-1, r.tickets[0])
		r.tickets = r.tickets[1:]
	}
	return m.Inodes.Insert(in, r.nextIno-1)
}

// leave prepares a synchronous change of entries. Its rank would recall the delegations, and another
// rank could not find what the first has yet to hear of.
func (m *Manager) leave(o *op.Op, r *wire.Request) (err error) {
	named := [...]wire.Ino{r.Ino, r.NewDir, r.Other}
	for _, ino := range named {
		m.Inodes.Visit(o, ino, m.giveBack)
	}
	if other := m.Inodes.Get(r.Other); other != nil {
		m.Inodes.Visit(o, other.Location().Parent, m.giveBack)
	}
	if len(m.Sessions.All()) == 1 || r.Op != wire.OpRename && r.Op != wire.OpLink {
		return nil
	}
	for _, ino := range named {
		m.Inodes.Visit(o, ino, func(in *inode.Inode) {
			for err == nil && in.Changes.Async() > 0 {
				err = in.Wait(o, op.ForJournal)
			}
		})
	}
	return err
}
