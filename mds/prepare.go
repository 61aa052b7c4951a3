package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// The other side of a pact: a part that another rank coordinates. It runs as a request of the rank's own,
// which takes the locks, journals the part and rests with them until the coordinator has decided. Nobody sees
// anything of what it touches meanwhile. After a crash the journal has it, and nobody is served before it is
// known what became of it (resolve.go).

// prep is a part of ours in another rank's pact.
type prep struct {
	by      wire.Rank
	m       *wire.Prepare
	author  *session // who asked for it, as we know it; nil: not
	part    part
	q       *request // nil: of a life before
	durable bool     // it is journaled, and so promised …
	pos     journal.Pos
	found   wire.Lead // … with that
	path    string
	do      bool // decided, after a life before had promised it
	after   []func()
}

var opPart = opDesc{
	name: "part",
	plan: func(r *Rank, q *request) errno {
		x := q.prep
		q.set.Owner.Client = x.m.Client // who asked keeps what it has of names that it changes itself (4.12)
		e := r.planPart(q, &x.part)
		if e == ok || e == parked {
			return e
		}
		if e == redirected { // a third rank has that part of the directory
			name := x.m.Names[len(x.m.Names)-1].Name
			no := &wire.Prepared{Errno: uint32(eXDEV), Name: name, Found: wire.Lead{Ino: q.part.Ino, Type: record.ModeDir, At: q.to}}
			if in := r.cache.Inode(name.Dir); in != nil && in.Dir() != nil {
				no.Parts = r.partsOfOthers(in.Dir())
			}
			return r.refusePart(x, no)
		}
		return r.refusePart(x, &wire.Prepared{Errno: uint32(e), Found: wire.Lead{Ino: q.away, At: q.to}})
	},
	apply: func(r *Rank, q *request) errno {
		x := q.prep
		e, name, found := r.checkPart(&x.part)
		if e != ok {
			return r.refusePart(x, &wire.Prepared{Errno: uint32(e), Name: name, Found: found})
		}
		if x.do {
			r.donePart(x)
			return ok
		}
		ent := r.newEntry()
		ent.Parts = append(ent.Parts, x.line(record.Prepared))
		x.pos, x.found = r.submit(ent), found
		x.durable, q.replied = true, true
		r.promise(&x.part, +1)
		for i := range x.part.names {
			x.path = r.pathOf(x.part.names[i].dn.Parent())
		}
		r.sayPrepared(x)
		if r.fault(FaultPromiseFree) {
			q.set.Release(r.engine)
		}
		return resting
	},
}

const (
	whyPromised = "another rank is to decide about a name in the directory"
	whyGoes     = "another rank is to decide whether the directory is removed"
)

func (r *Rank) prepOf(by wire.Rank, id uint64) *prep {
	i := slices.IndexFunc(r.preps, func(x *prep) bool { return x.by == by && x.m.ID == id })
	if i < 0 {
		return nil
	}
	return r.preps[i]
}

// onPrepare takes a part on.
func (r *Rank) onPrepare(from wire.Rank, m *wire.Prepare) {
	if x := r.prepOf(from, m.ID); x != nil {
		if x.durable {
			r.sayPrepared(x)
		}
		return // said again
	}
	if r.hasStopped(from) {
		return // it was said by a life before, and nobody is left to decide
	}
	x := &prep{by: from, m: m}
	r.preps = append(r.preps, x)
	if !r.sound(m) {
		r.logf(LogError, "mds.%d wants a part done that makes no sense: %+v", from, m)
		r.refusePart(x, &wire.Prepared{Errno: uint32(eIO)})
		return
	}
	r.runPart(x)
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

func (r *Rank) runPart(x *prep) {
	x.part = part{id: x.m.ID, now: x.m.Now, path: x.path, decided: x.do, first: x.m.First}
	if x.part.take(x.m); x.do {
		x.part.ascents = nil // that was seen to before
	}
	x.q = r.newRequest(r.self, &wire.Request{Op: opPartNum}, false)
	x.q.prep, x.author = x, r.sessions[SessionKey(x.m.Client)]
	r.run(x.q)
}

// refusePart lets go of a part that was not promised; the request ends with it.
func (r *Rank) refusePart(x *prep, no *wire.Prepared) errno {
	e := errno(no.Errno)
	if x.do {
		r.damaged(partLost(x, e))
		return e
	}
	r.forgetPrep(x)
	no.ID = x.m.ID
	r.peers.Send(x.by, r.log.End(), no)
	return e
}

func (r *Rank) forgetPrep(x *prep) {
	if i := slices.Index(r.preps, x); i >= 0 {
		r.preps = slices.Delete(r.preps, i, i+1)
		r.afterPreps = append(r.afterPreps, x.after...)
	}
}

// afterNaming reports whether a part is promised that gives an inode another name, here or elsewhere, and runs fn
// when that has ended: other ranks may have heard before us that it is decided, and speak of it.
func (r *Rank) afterNaming(ino wire.Ino, fn func()) bool {
	for _, x := range r.preps {
		if x.durable && (slices.ContainsFunc(x.m.Names, func(n wire.NameChange) bool { return n.Now.Ino == ino }) ||
			slices.ContainsFunc(x.m.Inodes, func(i wire.InodeChange) bool { return i.Ino == ino })) {
			x.after = append(x.after, fn)
			return true
		}
	}
	return false
}

// tendPreps does what waited for the end of a part.
func (r *Rank) tendPreps() {
	for len(r.afterPreps) > 0 {
		fns := r.afterPreps
		r.afterPreps = nil
		for _, fn := range fns {
			fn()
		}
		r.settle()
	}
}

// onDecided ends a part, one way or the other.
func (r *Rank) onDecided(from wire.Rank, m *wire.Decided) {
	x := r.prepOf(from, m.ID)
	switch {
	case m.Do && (x == nil || !x.durable): // done before, and perhaps durable only now; a Prepare may have come twice
		if x != nil {
			r.dropPart(x)
		}
		r.earlyPeers = slices.DeleteFunc(r.earlyPeers, func(ev Event) bool {
			p, is := ev.Msg.(*wire.Prepare)
			return is && ev.Rank == from && p.ID == m.ID
		})
		r.peers.Send(from, r.log.End(), &wire.PartDone{ID: m.ID})
	case x == nil || x.do:
	case !m.Do:
		r.dropPart(x)
	case x.q == nil:
		x.do, x.path = true, m.Path
		r.runPart(x)
	default:
		r.promise(&x.part, -1)
		x.path, x.part.path = m.Path, m.Path
		q := x.q
		r.donePart(x)
		r.finish(q)
	}
}

// promise notes that what p changes may be decided, and shown by others, before we hear of it: until then our
// newest value of it is nobody's to see. Its locks keep out who asks for it, not who is shown it by the way.
func (r *Rank) promise(p *part, by int) {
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
func (r *Rank) looksTooEarly(q *request) bool {
	for _, x := range r.preps {
		if !x.durable || x.q == nil || x.q == q || x.do { // do: nobody is served before that is done
			continue
		}
		for i := range x.part.names {
			n := &x.part.names[i]
			if n.changes() && n.dn.Parent().Lock[cache.LockFile].HeldBy(q.set.Owner) == locker.Rd {
				x.after = append(x.after, r.waker(q))
				r.parkFree(q, whyPromised)
				return true
			}
		}
		for i := range x.part.inodes {
			n := &x.part.inodes[i]
			if n.Got.None() && n.in.IsDir() && n.in.Lock[cache.LockFile].HeldBy(q.set.Owner) == locker.Wr {
				x.after = append(x.after, r.waker(q))
				r.parkFree(q, whyGoes)
				return true
			}
		}
	}
	return false
}

// dropPart: the coordinator has not decided, and will not.
func (r *Rank) dropPart(x *prep) {
	r.forgetPrep(x)
	if x.q != nil && x.durable {
		r.promise(&x.part, -1)
	}
	if x.durable {
		ent := r.newEntry()
		ent.Parts = append(ent.Parts, x.line(record.Finished))
		r.submit(ent)
	}
	if x.q != nil {
		r.finish(x.q)
	}
}

// donePart does a part, its locks held.
func (r *Rank) donePart(x *prep) {
	r.forgetPrep(x)
	ent := r.newEntry()
	r.doPart(ent, &x.part)
	ent.Parts = append(ent.Parts, x.line(record.Finished))
	pos := r.submit(ent)
	r.afterPart(&x.part)
	r.peers.Send(x.by, pos, &wire.PartDone{ID: x.m.ID})
}
