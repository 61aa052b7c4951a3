package mds

import (
	"strconv"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// ceph.dir.pin: the rank that is to own a directory and what is made below it; -1: whoever owns the
// directory above. Setting it hands the directory over (export.go).

const pinXattr = "ceph.dir.pin"

var opSetPin = opDesc{
	name: "setpin",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		want, e := r.pinWanted(q, in)
		if e != ok {
			return e
		}
		q.In = in
		q.Disown()
		taken := r.subtrees.Get(in.Ino())
		if taken == nil && (want < 0 || want == r.cfg.Rank) || taken != nil && want == r.cfg.Rank {
			if x := r.exports[in.Ino()]; x != nil && x.Req == q.ID() {
				r.cancelExport(x) // it was to go to where its name was, which has come here meanwhile
			}
			q.Locks.X(r.replicas.Ancestors.Lock(in))
			q.Locks.X(&in.Lock[cache.LockXattr])
			return ok // nothing moves
		}
		if r.full() {
			return eNOSPC
		}
		if _, e := q.Fetch(in); e != ok {
			return e
		}
		if taken != nil {
			// It goes by way of the rank that has its name, which the client is sent to.
			return r.planExport(q, in, taken.Rank, 0)
		}
		return r.planExport(q, in, want, int32(want)+1)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in := q.In
		q.DependOn(&in.Stamp)
		x := r.exports[in.Ino()]
		if x == nil || x.Req != q.ID() { // somebody else's wish, for which all below is still being read
			return r.notePin(q, in)
		}
		back := r.subtrees.Get(in.Ino()) != nil
		gone, e := r.export(q, in)
		switch {
		case !gone:
			return e
		case back:
			q.Remote.Rank = x.To
			return redirected
		}
		r.sessions.Send(q.Session, q.Pos, uint64(q.Tid), &wire.Reply{Tid: q.Tid}) // not early: whom to ask next is not to be taken back
		return ok
	},
}

// pinWanted reads the rank that a directory is to be pinned to.
func (r *Rank) pinWanted(q *request.Request, in *cache.Inode) (wire.Rank, errno.Code) {
	switch {
	case !in.IsDir():
		return 0, eNOTDIR
	case in == r.root:
		return 0, eINVAL // there is nothing above it that it could be handed back to
	case in.IsStray():
		return 0, eNOENT // removed, though somebody may have it open
	case q.Op == wire.OpRmxattr:
		return wire.NoRank, ok
	}
	n, err := strconv.ParseInt(string(q.Xval), 10, 32)
	if err != nil || n < -1 || n >= wire.MaxRanks {
		return 0, eINVAL
	}
	return wire.Rank(n), ok
}

// notePin keeps the wish for a directory that stays.
func (r *Rank) notePin(q *request.Request, in *cache.Inode) errno.Code {
	pin := int32(0)
	if want, _ := r.pinWanted(q, in); want >= 0 {
		pin = int32(want) + 1
	} else if in.Primary() != nil {
		r.placeMoved(in.Primary()) // without a pin it is a matter of ephemeral ones again
	}
	if in.Rec.ExportPin() == pin {
		q.ReplyInode(q.In)
		return ok
	}
	r.setPin(in, pin)
	ent := r.updates.Begin()
	ent.AddInode(in)
	q.Commit(ent, in.Ino())
	q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in)})
	return ok
}

func (r *Rank) setPin(in *cache.Inode, pin int32) {
	in.Rec.SetExportPin(pin)
	r.notePinned(in)
}
