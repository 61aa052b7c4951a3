package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func init() { ops[wire.OpOpen] = &opOpen }

// open: says what the client will do with the file and waits until it may begin. Reads and
// writes need their bit; caching bits come when they come, in a GRANT.
var opOpen = opDesc{
	name: "open",
	plan: func(r *Rank, q *request) errno {
		in, e := r.inodeOf(q, q.Ino)
		if e != ok {
			return e
		}
		q.in = in
		if in.IsDir() {
			if e := r.header(q, in); e != ok {
				return e
			}
		}
		q.set.Rd(&in.Lock[cache.LockAuth])
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		in := q.in
		if !q.flagsOf(in).AllowsOpen(q.OpenFlags) {
			q.restOn(&in.Stamp)
			return ePERM
		}
		if !r.mayOpen(in, q.sess, q.Want) {
			return r.parkOpen(q)
		}
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, in, wire.MaskAll)})
		return ok
	},
}

// parkOpen lets q, an open of q.in or a create that found the file there, wait for its caps.
func (r *Rank) parkOpen(q *request) errno {
	fs := q.in.EnsureFile()
	fs.Opens = append(fs.Opens, cache.WaitingOpen{Client: q.sess.ID(), Wake: r.waker(q)})
	return r.parkFree(q, "caps of others must come back")
}

// mayOpen notes the wish and reports whether a reply can carry the bits that an open cannot
// do without.
func (r *Rank) mayOpen(in *cache.Inode, s *sessions.Session, wanted caps.Bits) bool {
	need := wanted & (caps.FileRd | caps.FileWr) & issuableOn(in)
	if need == 0 {
		return true
	}
	rec := r.capFor(in, s)
	r.settleFor(in, rec, wanted)
	if rec.Pending.Has(need) {
		return true
	}
	return !rec.Revoking() && !rec.Stale && r.allowed(in, rec.Client).Has(need)
}

// wakeOpens runs the opens of in again: the rows or the caps changed.
func (r *Rank) wakeOpens(in *cache.Inode) {
	if !openWaits(in) {
		return
	}
	list := in.File().Opens
	in.File().Opens = nil
	for i := range list {
		list[i].Wake()
	}
}

// opensBy reports whether an open of client waits: its reply will carry what a GRANT would.
func opensBy(in *cache.Inode, client uint64) bool {
	return in.File() != nil && slices.ContainsFunc(in.File().Opens, func(w cache.WaitingOpen) bool { return w.Client == client })
}
