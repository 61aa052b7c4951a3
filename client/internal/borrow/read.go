package borrow

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	patience = 2 * time.Second // for a replica's reply
	shunFor  = int64(time.Minute)
)

// Read runs a lookup or a listing, as request.Sender.Do does. It returns nil if no loan applies.
func (b *Loans) Read(o *op.Op, r *wire.Request) (*request.Call, error) {
	if len(b.loans) == 0 || r.Op == wire.OpLookup && !wire.ValidName(r.Name) {
		return nil, nil
	}
	dir := b.Caps.Inodes.Lock(o, r.Ino)
	if dir == nil {
		return nil, nil
	}
	l := b.from(dir.At)
	if l == nil {
		return nil, nil
	}
	if seq, ok := l.MayAsk(); ok && b.usable(l, dir) {
		dir.Ref()
		defer dir.Unref()
		if cl, err := (&read{b, l, dir, dir.Age(), seq}).run(o, r); cl != nil {
			return cl, err
		}
	}
	cl := b.Caps.Requests.Send(o, r)
	err := b.Caps.Requests.Finish(o, cl)
	if !cl.Abandoned && cl.Reply != nil && cl.Session == l.auth {
		l.Confirm()
	}
	return cl, err
}

func (b *Loans) usable(l *offer, dir *inode.Inode) bool {
	// A new session is worth its wait. A rank of an older release refuses the request.
	answers := (l.replica.IsOpen() || !l.replica.Known()) && b.Caps.Env.Now() >= b.shunnedUntil[l.replica.Rank].Load()
	return answers && l.covers(dir.Ino) && steady(dir)
}

// steady reports whether the names of dir can be cached under Fs.
func steady(dir *inode.Inode) bool {
	return dir.IsDir() && dir.Holds(caps.FileShared) && dir.Knows(wire.MaskFile) && !dir.Cap.Revoking() && !dir.Delegated()
}

// A read is one request to a replica.
type read struct {
	*Loans
	loan *offer
	dir  *inode.Inode
	age  dentry.Age
	seq  uint64
}

// run returns the call as the authority would have answered it, or nil if that has to be asked.
func (x *read) run(o *op.Op, r *wire.Request) (*request.Call, error) {
	m := x.ask(o, r)
	if m == nil || !x.current(m) {
		return nil, nil
	}
	var target *inode.Inode
	var err error
	switch {
	case r.Op == wire.OpReaddir:
		if x.loan.Foreign(m) || !x.takeListing(o, m) {
			return nil, nil
		}
	case len(m.Entries) == 0:
		x.learn(r.Name, 0)
		err = syscall.ENOENT
	default:
		if target = x.take(o, m, &m.Entries[0]); target == nil {
			return nil, nil
		}
	}
	return request.Served(r, m, target, x.age), err
}

// ask returns nil after any failure. If that concerns the caller, it meets it again at the authority.
func (x *read) ask(o *op.Op, r *wire.Request) *wire.Reply {
	l, requests := x.loan, x.Caps.Requests
	cl := requests.For(o, &wire.Request{Op: wire.OpReadReplica, Flags: r.Flags, Ino: r.Ino, Name: r.Name, Cookie: r.Cookie,
		Replica: &wire.ReplicaRead{Auth: l.auth.Rank, Seq: x.seq, Bits: wire.PageBits(x.dir.Attr.Size)}})
	requests.StartOn(cl, nil, l.replica, r.Ino)
	switch err := requests.FinishWithin(o, cl, patience); {
	case err == nil:
		return cl.Reply
	case errors.Is(err, context.DeadlineExceeded):
		x.shunnedUntil[l.replica.Rank].Store(x.Caps.Env.Now() + shunFor)
		x.Caps.Env.Log.Warn().Int32("rank", int32(l.replica.Rank)).Msg("a read replica does not answer: it is not asked for a minute")
	case !errors.Is(err, syscall.EAGAIN):
		l.noteRefused(r.Ino)
	}
	return nil
}

// current reports whether the replica knew of every withdrawal that this client knows of (RR3).
func (x *read) current(m *wire.Reply) bool {
	l := x.loan
	return l.lasts() && l.Current(m) && x.dir.At == l.auth && x.dir.Age() == x.age && steady(x.dir)
}

func (x *read) learn(name string, ino wire.Ino) {
	x.dir.Dir.Names.Learn(dentry.Fact{Name: name, Ino: ino, Fs: true}, x.Caps.Env.Now())
}

func (x *read) takeListing(o *op.Op, m *wire.Reply) bool {
	for i := range m.Entries {
		mark := o.Mark()
		if in := x.take(o, m, &m.Entries[i]); in != nil {
			in.Unref()
		}
		m.Entries[i].Stat = nil
		o.Unlock(mark)
	}
	return x.current(m)
}

// take caches an entry. It returns its inode, locked and referenced, if there is a cap on it.
func (x *read) take(o *op.Op, m *wire.Reply, e *wire.DirEntry) *inode.Inode {
	in := x.Caps.Inodes.LockBy(o, x.Caps.Inodes.Ensure, e.Ino)
	defer in.Reconsider()
	if !x.current(m) { // the lock may have left a gap
		return nil
	}
	x.learn(e.Name, e.Ino)
	in.LocateAt(x.dir, e.Name)
	if e.Stat != nil && !in.Unsettled() {
		if st := x.loan.Borrow(e.Stat, x.loan.holding(in)); st != nil {
			x.Caps.ApplyStat(x.loan.auth, in, st)
		}
	}
	if in.Cap.ID() == 0 {
		return nil
	}
	in.Ref()
	return in
}
