package request

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// DependOn makes the reply wait for the updates of other clients to these objects (ES2).
func (q *Request) DependOn(objects ...*stamp.Object) {
	for _, o := range objects {
		q.Stamp = max(q.Stamp, o.For(q.Session.ID()))
	}
}

// Commit submits the request's entry. ino is the inode that the reply to a resend will show.
func (q *Request) Commit(e *update.Entry, ino wire.Ino) {
	e.Request = q.Request
	q.Pos = q.p.Sessions.Commit(e, q.Session, q.Tid, ino, q.Stamp)
}

// Stat describes in for the reply, with the caps that cost other clients nothing.
func (q *Request) Stat(in *cache.Inode) *wire.InodeStat {
	switch {
	case q.Replayed || q.Async():
		return nil // no caller waits for this reply, so its caps would be lost
	case q.Masked:
		return confine.AncestorStat(in.Ino(), in.Rec.Mode)
	}
	st, after := q.p.Caps.StatFor(q.Request, in, q.Session)
	q.Stamp = max(q.Stamp, after)
	return st
}

// StatDir gives the new size, link count and times of a directory that the request has changed, if
// its client holds Fs. It returns nil rather than wait for the changes of other clients (ES2).
func (q *Request) StatDir(dir *cache.Inode) *wire.InodeStat {
	rec := dir.Caps.Get(q.Session.ID())
	if rec == nil || rec.Pending&caps.FileShared == 0 || rec.Revoking() || rec.Stale || q.Async() ||
		issuer.StampFor(dir, q.Session, wire.MaskFile) > max(q.Stamp, q.p.Log.Durable()) {
		return nil
	}
	return &wire.InodeStat{Ino: dir.Ino(), Valid: wire.MaskFile | wire.MaskLink, Attr: dir.Attr(),
		Realm: q.p.Subtrees.Realm(dir), Embedded: q.p.Caps.ShowsEmbedded(dir), Watched: q.p.Caps.Watched(dir)}
}

// Reply sends rep once Stamp is durable, and returns OK. The reply to an update is early: it does
// not wait for the update's own entry, except in client replay. If the request has waited since its
// commit and that entry is durable, the reply is final, because no further watermark will follow.
func (q *Request) Reply(rep *wire.Reply) errno.Code {
	after := q.Stamp
	rep.MissedSnapshot = q.missedSnapshot()
	rep.Tid, rep.Early = q.Tid, q.Pos > q.p.Log.Durable() && !q.Replayed
	if q.Replayed || q.Reclaims() && q.p.Env.HadOthers() && q.p.Env.Allocator(q.GivenIno) != q.p.Env.Rank {
		rep.Early = false // client replay would not accept a number of another rank
		after = max(after, q.Pos)
	}
	if after <= q.p.Log.Durable() {
		q.Session.Piggyback(rep, q.p.Env.Now, q.Async())
		// A client that had to give way to this change is likely to wait for its entry next.
		linger := rep.Early && !IsLockWait(q.Reason)
		if linger && q.Session.Hurries() && (q.Op.ChangesEntries() || q.Async()) {
			q.p.Log.Defer(q.Pos)
		} else if linger {
			q.p.Log.RepliedEarly(q.Pos)
		}
	}
	return q.send(after, rep)
}

// ReplyInode replies with the attributes of in.
func (q *Request) ReplyInode(in *cache.Inode) errno.Code {
	return q.Reply(&wire.Reply{Target: q.Stat(in)})
}

// ReplySafe is Reply for an update that a client cannot replay. It waits for the entry.
func (q *Request) ReplySafe(rep *wire.Reply) errno.Code {
	rep.Tid = q.Tid
	rep.MissedSnapshot = q.missedSnapshot()
	return q.send(max(q.Stamp, q.Pos), rep)
}

func (q *Request) send(after journal.Pos, m wire.Message) errno.Code {
	q.replied = true
	if rep, final := m.(*wire.Reply); final && rep.Errno == 0 && q.HoldsChange() {
		rep.Held = true
		q.held = true
	}
	if rep, final := m.(*wire.Reply); final && q.Reclaims() {
		q.Session.NoteReclaim(q.Op, rep.Errno == 0)
	}
	q.p.Sessions.Send(q.Session, after, uint64(q.Tid), m)
	return errno.OK
}

// redirect waits for the whole journal, because from then on the client asks only the other rank
// whether its updates to the inode are safe.
func (q *Request) redirect() {
	p := q.p
	p.Env.Counts.Redirects++
	q.redirected = true
	m := wire.Redirect{Tid: q.Tid, Ino: q.Ino, Rank: q.Remote.Rank, Frag: q.Remote.Frag}
	in := p.Cache.Inode(q.Ino)
	if m.Frag != nil && q.Flags&wire.ReqParted != 0 && in != nil && in.Dir() != nil && in.Dir().ForeignFrags() > 1 {
		q.send(p.Log.End(), &wire.Parted{Redirect: m, Parts: p.Subtrees.ForeignFrags(in.Dir())})
	} else {
		q.send(p.Log.End(), &m)
	}
}

// AnswerCompleted replies to a resent request that took effect on ino. The reply is not early,
// because the stamp of the first one is no longer known.
func (p *Pipeline) AnswerCompleted(s *sessions.Session, m *wire.Request, ino wire.Ino) {
	rep, after := &wire.Reply{Tid: m.Tid}, journal.Pos(0)
	switch in := p.Cache.Inode(ino); {
	case m.Flags&wire.ReqReplay != 0 || m.Op == wire.OpUnlink || m.Op == wire.OpRmdir:
	case in != nil && !in.IsStub() && !in.Purging && issuer.Delegate(in.Parent()) == nil &&
		(s.Policy == nil || !p.Guard.Outside(s, in)):
		want := m.Want
		if s.Policy != nil {
			want = p.Guard.PermittedCaps(s, in, want)
		}
		rep.Target, after = p.Caps.Stat(in, s, wire.MaskAll, want)
	case ino != 0 && (m.Op == wire.OpLink || CreatedType(m) != 0): // the client asks by number
		rep.Far = &wire.Far{Ino: ino, Rank: max(0, p.Env.Allocator(ino)), Type: CreatedType(m)}
	}
	p.Sessions.Send(s, max(after, s.SafeAt(m.Tid)), uint64(m.Tid), rep)
}

// CreatedType returns the file type that m creates; 0 if it creates nothing valid.
func CreatedType(m *wire.Request) uint32 {
	switch m.Op {
	case wire.OpCreate, wire.OpTmpfile:
		return record.ModeReg
	case wire.OpMkdir:
		return record.ModeDir
	case wire.OpSymlink:
		return record.ModeLink
	case wire.OpMknod:
		switch typ := m.Mode & record.ModeType; typ {
		case 0:
			return record.ModeReg
		case record.ModeReg, record.ModeFifo, record.ModeSocket, record.ModeChar, record.ModeBlock:
			return typ
		}
	}
	return 0
}
