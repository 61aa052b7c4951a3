package mds

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/twophase"
	"github.com/capstan-fs/capstan/wire"
)

// The other side of a pact: a part that another rank coordinates. It runs as a request of the rank's own,
// which takes the locks, journals the part and rests with them until the coordinator has decided. Nobody sees
// anything of what it touches meanwhile. After a crash the journal has it, and nobody is served before it is
// known what became of it (resolve.go).

// prep is a part of ours in another rank's pact.
type prep struct {
	twophase.Part
	author   *sessions.Session // who asked for it, as we know it; nil: not
	part     part
	q        *request.Request // nil: of a life before
	promised bool             // it counts in Rank.promised
}

var opPart = opDesc{
	name: "part",
	plan: func(r *Rank, q *request.Request) errno.Code {
		x := ext(q).prep
		q.Locks.Owner.Client = x.Request.Client // who asked keeps what it has of names that it changes itself (4.12)
		e := r.planPart(q, &x.part)
		if e == ok || e == parked {
			return e
		}
		if e == redirected { // a third rank has that part of the directory
			name := x.Request.Names[len(x.Request.Names)-1].Name
			no := &wire.Prepared{Errno: uint32(eXDEV), Name: name, Found: wire.Lead{Ino: q.Remote.Frag.Ino, Type: record.ModeDir, At: q.Remote.Rank}}
			if in := r.cache.Inode(name.Dir); in != nil && in.Dir() != nil {
				no.Parts = r.subtrees.ForeignFrags(in.Dir())
			}
			return r.refusePart(x, no)
		}
		return r.refusePart(x, &wire.Prepared{Errno: uint32(e), Found: wire.Lead{Ino: q.Remote.Ino, At: q.Remote.Rank}})
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		x := ext(q).prep
		e, name, found := r.checkPart(&x.part)
		if e != ok {
			return r.refusePart(x, &wire.Prepared{Errno: uint32(e), Name: name, Found: found})
		}
		path := ""
		for i := range x.part.names {
			path = r.replicas.Ancestors.Path(x.part.names[i].dn.Parent())
		}
		if r.participant.Locked(x, found, path); x.Redo() {
			return ok
		}
		r.promise(x, true)
		if r.fault(FaultPromiseFree) {
			q.Locks.Release(r.engine)
		}
		return resting
	},
}

const (
	whyPromised = "another rank is to decide about a name in the directory"
	whyGoes     = "another rank is to decide whether the directory is removed"
)

// partHost implements twophase.Host.
type partHost struct{ *Rank }

func (partHost) New() *prep { return &prep{} }

func (r partHost) Journal(rec record.Transaction) journal.Pos {
	ent := r.updates.Begin()
	ent.Parts = append(ent.Parts, rec)
	return r.updates.Submit(ent)
}

func (r partHost) Apply(x *prep, rec record.Transaction) journal.Pos {
	r.promise(x, false)
	x.part.path = x.Path()
	ent := r.updates.Begin()
	r.doPart(ent, &x.part)
	ent.Parts = append(ent.Parts, rec)
	pos := r.updates.Submit(ent)
	r.afterPart(&x.part)
	return pos
}

func (r partHost) Unlock(x *prep) {
	r.promise(x, false)
	x.q.Finish()
}

// sound reports whether a part is one of ours at all.
func (r *Rank) sound(m *wire.Prepare) bool {
	fine := len(m.Names) <= 2 && len(m.Inodes) <= 2 && len(m.Ascents) <= 2*maxAscents
	for _, n := range m.Names {
		_, frag := cache.FragNumber(n.Name.Name)
		fine = fine && n.Name.At == r.cfg.Rank && (frag || wire.ValidName(n.Name.Name)) && len(n.Name.Name) <= wire.MaxName
	}
	for _, x := range m.Inodes {
		fine = fine && x.Ino >= wire.FirstFreeIno && !(x.Lost.None() && x.Got.None())
	}
	return fine
}

func (r partHost) Lock(x *prep) {
	if !r.sound(x.Request) {
		r.logf(LogError, "mds.%d wants a part done that makes no sense: %+v", x.Coordinator, x.Request)
		r.refusePart(x, &wire.Prepared{Errno: uint32(eIO)})
		return
	}
	x.part = part{id: x.Request.ID, now: x.Request.Now, decided: x.Redo(), first: x.Request.First}
	if x.part.take(x.Request); x.Redo() {
		x.part.ascents = nil // that was seen to before
	}
	x.q = r.internal("part", 0)
	ext(x.q).prep, x.q.Author = x, cmp.Or(r.sessions.Get(x.Request.Client), x.q.Author)
	x.q.Handler = describedOp{x.q.Handler, fmt.Sprintf("our part of the %v of %s for mds rank %d", x.Request.Op, x.Request.Host, x.Coordinator)}
	x.q.Run()
}

// refusePart lets go of a part that was not promised; the request ends with it.
func (r *Rank) refusePart(x *prep, no *wire.Prepared) errno.Code {
	e := errno.Code(no.Errno)
	if x.Redo() {
		r.damaged(partLost(x, e))
		return e
	}
	r.participant.Refuse(x, no)
	return e
}

// onDecided ends a part, one way or the other.
func (r *Rank) onDecided(from wire.Rank, m *wire.Decided) {
	if r.participant.OnDecided(from, m) {
		r.earlyPeers = slices.DeleteFunc(r.earlyPeers, func(ev Event) bool {
			p, is := ev.Msg.(*wire.Prepare)
			return is && ev.Rank == from && p.ID == m.ID
		})
	}
}

// promise notes that what x changes may be decided, and shown by others, before we hear of it: until then our
// newest value of it is nobody's to see. Its locks keep out who asks for it, not who is shown it by the way.
func (r *Rank) promise(x *prep, on bool) {
	if x.promised == on {
		return
	}
	p, by := &x.part, -1
	if x.promised = on; on {
		by = 1
	}
	count := func(in *cache.Inode) {
		if r.promised[in] += by; r.promised[in] == 0 {
			delete(r.promised, in)
		}
	}
	for i := range p.names {
		if p.names[i].changes() {
			count(p.names[i].dn.Parent())
		}
	}
	for i := range p.inodes {
		count(p.inodes[i].in)
	}
}

// looksTooEarly parks q when it reads a directory in which we have promised to change a name. A lock keeps others
// out, but not a client that has the directory to itself and is who asked for the change: that may have been
// answered by now, while we still have to hear of it. In the same way it might still make a name in a directory that we have
// promised to remove, because it was empty.
func (r *Rank) looksTooEarly(q *request.Request) bool {
	for _, x := range r.participant.Parts() {
		if !x.Prepared() || x.q == nil || x.q == q || x.Redo() { // do: nobody is served before that is done
			continue
		}
		for i := range x.part.names {
			n := &x.part.names[i]
			if n.changes() && n.dn.Parent().Lock[cache.LockFile].HeldBy(q.Locks.Owner) == locker.Rd {
				x.After(q.Waker())
				q.Park(whyPromised)
				return true
			}
		}
		for i := range x.part.inodes {
			n := &x.part.inodes[i]
			if n.Got.None() && n.in.IsDir() && n.in.Lock[cache.LockFile].HeldBy(q.Locks.Owner) == locker.Wr {
				x.After(q.Waker())
				q.Park(whyGoes)
				return true
			}
		}
	}
	return false
}
