package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// lookup: the name's binding under dn rd, and what is known of the inode at no cost. The
// name may be absent: ENOENT with a negative lease. "." and ".." are asked by number, for
// those who hold a file handle (op_lookupino.go).
var opLookup = opDesc{
	name: "lookup",
	plan: func(r *Rank, q *request) errno {
		if q.Name == "." || q.Name == ".." {
			return r.planByNumber(q)
		}
		up, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		dn, e := r.nameOf(q, up, q.Name)
		if e != ok {
			return e
		}
		q.dn = dn
		q.set.Rd(&dn.Lock[0])
		q.far = nil
		if dn.IsForeignDir() || dn.IsForeignFile() {
			q.in = nil
			return r.planFar(q, dn)
		}
		if !dn.IsNull() {
			q.in, e = r.target(q, dn)
			if e == ok && q.in.IsDir() {
				e = r.header(q, q.in)
			}
			return e
		}
		q.in = nil
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		rep := &wire.Reply{Tid: q.Tid}
		if q.dn != nil {
			q.restOn(&q.dn.Stamp)
			rep.Lease = r.leases.Grant(q.dn, q.sess)
		}
		if q.far != nil {
			rep.Far = q.far
		} else if q.in == nil {
			rep.Errno = uint32(eNOENT)
		} else {
			rep.Target = r.show(q, q.in, wire.MaskAll)
		}
		r.reply(q, rep)
		return ok
	},
}

// planFar finds whose the inode is that a name leads to, which is another rank's.
func (r *Rank) planFar(q *request, dn *cache.Dentry) errno {
	if dn.IsForeignFile() {
		q.far = &wire.Far{Ino: dn.Ino(), Rank: r.locator.FileRank(dn), Type: dn.Type()}
		return ok
	}
	m, e := r.moveOf(q, dn)
	if e != ok {
		return e
	}
	q.far = &wire.Far{Ino: dn.Ino(), Rank: m.Rank, Type: record.ModeDir}
	return ok
}

// show is a's InodeStat for the asker, with what caps cost nothing; the answer rests on it.
func (r *Rank) show(q *request, in *cache.Inode, mask wire.AttrMask) *wire.InodeStat {
	if q.replay {
		return nil // nobody waits for this answer: a cap given in it would be given to nobody
	}
	if q.access.ancestor {
		return confine.AncestorStat(in.Ino(), in.Rec.Mode)
	}
	st, stamp := r.caps.Stat(in, q.sess, mask, q.Want)
	q.rest = max(q.rest, stamp)
	return st
}

// showDir shows a directory's new size, link count and times to the author of the change that
// q has just submitted, if it holds Fs and so needs not ask for what it can know. Nothing is
// waited for: with others' changes on their way the reply shows no directory (ES2).
func (r *Rank) showDir(q *request, in *cache.Inode) *wire.InodeStat {
	rec := in.Caps.Get(q.sess.ID())
	if rec == nil || rec.Pending&caps.FileShared == 0 || rec.Revoking() || rec.Stale {
		return nil
	}
	if issuer.StampFor(in, q.sess, wire.MaskFile) > max(q.rest, r.log.Durable()) {
		return nil
	}
	st := &wire.InodeStat{Ino: in.Ino(), Valid: wire.MaskFile | wire.MaskLink, Attr: in.Attr()}
	return st
}

// reply answers q; it leaves when the journal has what the answer rests on. An update's
// answer is early: it does not wait for its own entry, except in clientreplay.
func (r *Rank) reply(q *request, rep *wire.Reply) {
	stamp := q.rest
	if q.pos != 0 {
		rep.Early = !q.replay
		if q.replay {
			stamp = max(stamp, q.pos)
		}
	}
	q.replied = true
	if stamp <= r.log.Durable() {
		q.sess.Piggyback(rep, r.env.Now)
		if rep.Early {
			r.log.RepliedEarly(q.pos)
		}
	}
	r.sessions.Send(q.sess, stamp, uint64(q.Tid), rep)
}

// answerDone answers a resent request whose effect is in the completed set.
func (r *Rank) answerDone(s *sessions.Session, m *wire.Request, ino wire.Ino) {
	rep := &wire.Reply{Tid: m.Tid}
	stamp := s.SafeAt(m.Tid) // not early this time: what the first answer rested on is not known any more
	if in := r.cache.Inode(ino); in != nil && !in.IsStub() && !in.Purging && m.Flags&wire.ReqReplay == 0 && m.Op != wire.OpUnlink && m.Op != wire.OpRmdir && !r.leftScope(s, in) {
		st, at := r.caps.Stat(in, s, wire.MaskAll, r.permittedCaps(s, in, m.Want))
		rep.Target, stamp = st, max(stamp, at)
	}
	if rep.Target == nil && ino != 0 && m.Flags&wire.ReqReplay == 0 && (m.Op == wire.OpLink || makes(m) != 0) {
		rep.Far = &wire.Far{Ino: ino, Rank: max(0, r.env.Allocator(ino)), Type: makes(m)} // it is another rank's, or not in the cache: whoever is asked knows
	}
	r.sessions.Send(s, stamp, uint64(m.Tid), rep)
}
