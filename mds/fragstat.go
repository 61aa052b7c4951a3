package mds

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Attributes of a directory of which other ranks have parts (fragfar.go). Users see one directory:
//
//	entries, links, times   what is here, and what each rank has said of its part with its copy of the directory (copies.go)
//	mode, owner, ACL        are here. What new names take from them is copied to each part, and a change of them is answered
//	                        when all ranks have it; so is a time that somebody sets

// round is a word to all ranks that have a part of a directory, and their answers.
type round struct {
	ino   wire.Ino
	set   *wire.PartAttrs
	seq   uint64
	left  []*subtree.Row // parts whose ranks have not answered
	retry timer.Timer    // when these are told again
	over  uint64         // how often parts had changed hands when they were told
	done  bool
	wake  []func()
}

// nothing is what a rank has in no part.
var nothing = wire.CopySays{Mtime: wire.Time{Sec: math.MinInt64}, Ctime: wire.Time{Sec: math.MinInt64}}

const whyParts = "other ranks take over what new names inherit"

// scattered reports whether names of a directory are with other ranks, or on their way there.
func (r *Rank) scattered(in *cache.Inode) bool {
	return in.IsDir() && (in.Dir() != nil && in.Dir().ForeignFrags() > 0 || len(r.subtrees.ExportedFrags(in.Ino())) > 0)
}

// tendRounds begins those again during which parts have changed hands.
func (r *Rank) tendRounds() {
	if len(r.rounds) == 0 {
		return
	}
	for _, x := range slices.Clone(r.rounds) {
		if !x.done && x.over != r.subtrees.FragVersion() {
			r.setAgain(x)
			r.askRound(x)
		}
		if !x.done && x.retry.Due(r.env.Now) {
			for _, m := range x.left {
				r.askPart(x, m)
			}
		}
	}
	r.settle()
}

// setAgain: a part has come back with its own time while all were being told of a new one.
func (r *Rank) setAgain(x *round) {
	in := r.cache.Inode(x.ino)
	if !x.set.SetMtime || in == nil || in.Dir() == nil || in.Dir().Header.Mtime == x.set.Mtime {
		return
	}
	in.Dir().Header.Mtime = x.set.Mtime
	ent := r.updates.Begin()
	ent.AddHeader(in.Dir())
	r.updates.Submit(ent)
}

// askRound tells, or tells anew, every rank that has a part now.
func (r *Rank) askRound(x *round) {
	r.roundSeq++
	x.over = r.subtrees.FragVersion()
	x.seq, x.left = uint64(r.cfg.Epoch)<<32|r.roundSeq, slices.Clone(r.subtrees.ExportedFrags(x.ino))
	for _, m := range x.left {
		r.askPart(x, m)
	}
	r.endRound(x)
}

// roundAgain is after how long a rank is told again: its answer is lost when the session toward us begins anew just then.
const roundAgain = 1e9

func (r *Rank) askPart(x *round, m *subtree.Row) {
	r.env.Timers.Set(&x.retry, r.env.Now+roundAgain)
	if r.subtrees.Apart(m) {
		return // nobody is asked when it is in there
	}
	r.peers.Send(m.Rank, r.log.End(), &wire.PartAsk{Ino: m.Ino, Seq: x.seq, Set: x.set})
}

// endRound ends it when all have answered.
func (r *Rank) endRound(x *round) {
	if len(x.left) > 0 {
		return
	}
	r.env.Timers.Stop(&x.retry)
	if x.done = true; x.set.SetMtime {
		r.timesSet(x.ino, x.set.Mtime)
	}
	r.rounds = slices.DeleteFunc(r.rounds, func(y *round) bool { return y == x })
	for _, fn := range x.wake {
		fn()
	}
}

// onPartSays takes an answer. A rank that has the part no more is passed over: it is on its way, and tendRounds asks again.
func (r *Rank) onPartSays(from wire.Rank, m *wire.PartSays) {
	for _, x := range r.rounds {
		if x.seq != m.Seq || m.Errno != 0 {
			continue
		}
		n := len(x.left)
		if x.left = slices.DeleteFunc(x.left, func(p *subtree.Row) bool { return p.Ino == m.Ino && p.Rank == from }); len(x.left) < n {
			r.endRound(x)
		}
		return
	}
}

// roundsUp tells a rank again that begins anew, and tells it what its parts must know: a life of ours may have changed a
// directory and not have come to that.
func (r *Rank) roundsUp(to wire.Rank) {
	for _, x := range r.rounds {
		for _, m := range x.left {
			if m.Rank == to {
				r.askPart(x, m)
			}
		}
	}
	for _, m := range r.subtrees.Sorted() {
		if m.Rank != to || !r.subtrees.IsExportedFrag(m) {
			continue
		}
		r.locator.Open(m.Parent, func(in *cache.Inode) {
			if in != nil && r.log.Writable() {
				r.peers.Send(to, r.log.End(), &wire.PartAsk{Ino: m.Ino, Set: bequest(in)})
			}
		})
	}
}

// bequest is what new names in a directory take from it.
func bequest(in *cache.Inode) *wire.PartAttrs {
	v := &in.Rec
	a := &wire.PartAttrs{Mode: v.Mode, UID: v.UID, GID: v.GID}
	for _, name := range [...]string{distributedXattr, randomXattr, wire.InodeFlagsXattr, xattrACLDefault} {
		if val, has := in.Rec.Xattr(name); has {
			a.Xattrs = append(a.Xattrs, wire.KV{Key: name, Val: val})
		}
	}
	return a
}

// heed makes a part follow its directory.
func heed(in *cache.Inode, a *wire.PartAttrs) {
	v := &in.Rec
	end, away := in.Rec.Xattr(subtree.FragEndXattr)
	if v.Mode, v.UID, v.GID, v.Xattrs = a.Mode, a.UID, a.GID, nil; away {
		v.Xattrs = record.SetXattr(nil, subtree.FragEndXattr, end)
	}
	for _, x := range a.Xattrs {
		v.Xattrs = record.SetXattr(v.Xattrs, x.Key, x.Val)
	}
	if a.SetMtime {
		in.Dir().Header.Mtime = a.Mtime
	}
}

// tellParts lets all ranks with parts of a directory know what q has changed of it. Not ok: q is answered
// when they do, and its locks are held until then.
func (r *Rank) tellParts(q *request.Request, in *cache.Inode, mtime bool) errno.Code {
	if len(r.subtrees.ExportedFrags(in.Ino())) == 0 {
		return ok
	}
	x := &round{ino: in.Ino(), set: bequest(in)}
	if mtime {
		x.set.SetMtime, x.set.Mtime = true, in.Dir().Header.Mtime
	}
	r.rounds = append(r.rounds, x)
	r.askRound(x)
	ext(q).round = x
	x.wake = append(x.wake, q.Waker())
	return q.Suspend(whyParts, func() errno.Code {
		if !x.done {
			return parked
		}
		return q.ReplyInode(in)
	})
}

// tellAgain returns what is left to do of a change to a distributed directory after a failover.
func (r *Rank) tellAgain(m *wire.Request, ino wire.Ino) request.Op {
	in := r.cache.Inode(ino)
	if m.Flags&wire.ReqReplay != 0 || m.Op != wire.OpSetattr && m.Op != wire.OpSetxattr && m.Op != wire.OpRmxattr || in == nil || ino != m.Ino || !r.scattered(in) {
		return nil
	}
	return request.Steps(r.requests.Handler(m.Op).Plan, func(q *request.Request) errno.Code {
		if e := r.tellParts(q, q.In, q.Set&(wire.SetMtime|wire.SetMtimeNow) != 0); e != ok {
			return e
		}
		return q.ReplyInode(q.In)
	})
}

// ---- the other rank ------------------------------------------------------------------------

// onPartAsk lets a part follow the directory of another rank.
func (r *Rank) onPartAsk(from wire.Rank, m *wire.PartAsk) {
	if m.Set == nil {
		r.logf(LogError, "mds.%d says nothing of the directory that %v is a part of", from, m.Ino)
		return
	}
	if t := r.subtrees.Get(m.Ino); t != nil && t.State == record.Importing {
		t.Wait(func() { r.onPartAsk(from, m) })
		return
	}
	r.locator.Open(m.Ino, func(in *cache.Inode) {
		if in == nil || r.subtrees.FragRow(in) == nil {
			r.peers.Send(from, 0, &wire.PartSays{Ino: m.Ino, Seq: m.Seq, Errno: uint32(eSTALE)})
			return
		}
		if x := r.subtrees.FrozenBy(in); x != nil {
			x.Wait(func() { r.onPartAsk(from, m) })
			return
		}
		d := r.cache.DirOf(in)
		if !d.HasHeader() {
			r.cache.FetchHeader(d)
			d.OnRead(func() { r.onPartAsk(from, m) })
			return
		}
		stamp := issuer.StampFor(in, nil, wire.MaskFile)
		if t := r.subtrees.Get(m.Ino); m.Seq == 0 || m.Seq > t.AttrSeq { // else it was told twice, and names may have changed since
			t.AttrSeq = max(t.AttrSeq, m.Seq)
			heed(in, m.Set)
			r.unpublish(m.Ino)
			ent := r.updates.Begin()
			ent.AddInode(in)
			ent.AddHeader(d)
			stamp = r.updates.Submit(ent)
			r.noteRule(in)
		}
		r.peers.Send(from, stamp, &wire.PartSays{Ino: m.Ino, Seq: m.Seq})
	})
}
