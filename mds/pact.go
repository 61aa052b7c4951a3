package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/twophase"
	"github.com/capstan-fs/capstan/wire"
)

// A pact is a rename, link or unlink that several ranks do together or not at all (docs/internals/ranks.md): two-phase
// commit, an abort being what nobody's journal speaks of. The rank that was asked coordinates:
//
//	survey     which names and inodes take part, and whose they are: no lock is held
//	prepare    each rank locks its part and journals that it will do it when told (prepare.go); in the
//	           order of their numbers, our own locks in their turn, so that no two pacts wait for each other
//	decide     our own part, the tid of who asked and "decided" in one entry: from here on it has happened
//	           (internal/twophase has the table of decisions and what becomes of it after a crash)
//
// Whatever ends the request before that ends the attempt: the others are told, or hear it when they ask. What
// is not as the survey had it, or on its way to another rank, ends it too, and it begins again.
type pact struct {
	q   *request.Request
	req uint64 // … as which it is known: request structs are used again

	// What the survey found.
	id      uint64
	own     part
	others  twophase.Ballot
	verdict errno.Code // how it will be refused, once the names that this rests on are held
	same    bool       // two names of one inode: nothing happens

	// What others have told, for the next survey.
	at      map[wire.Ino]wire.Rank
	part    wire.Lead  // the fragment that has the new name of a rename, of a directory that others have a part of
	dst     wire.Lead  // what the new name leads to at its rank
	refused errno.Code // by the rank that has an inode …
	answer  errno.Code // … or a directory
	climbs  []climb
	ask     *wire.Climb // … the next of these is awaited …
	askOf   wire.Rank   // … from there …
	retry   timer.Timer // … and asked for again then
	tries   int
	until   timer.Timer // it rests till then
	path    string
}

const (
	whyAllies = "other ranks prepare their part"
	whyAgain  = "what it is about is on its way between ranks"

	pactPause = 20e6 // before it is tried again
	pactTries = 8    // at once; then only after a pause
	askAgain  = 1e9
)

var opPact = opDesc{
	name: "pact",
	plan: func(r *Rank, q *request.Request) errno.Code {
		p := ext(q).pact
		switch {
		case p.answer != ok:
			return p.answer
		case r.env.Now < p.until.At():
			return q.Park(whyAgain)
		}
		if p.id == 0 {
			if e := r.survey(q, p); e != ok {
				return e
			}
			q.Unpin() // what it looked at; the same is looked up for the locks
		}
		p.own.first = p.others.First(r.cfg.Rank)
		switch e := r.planPart(q, &p.own); e {
		case ok:
		case parked: // others must not wait with their locks for what this waits for
			r.withdraw(p)
			return parked
		case eAGAIN:
			return r.beginAgain(q, p, true)
		case eXDEV:
			p.at[q.Remote.Ino] = q.Remote.Rank
			return r.beginAgain(q, p, false)
		case redirected: // a name has gone with its fragment
			p.part = wire.Lead{}
			return r.beginAgain(q, p, false)
		case eSTALE:
			if p.part.Ino == 0 {
				return r.refuse(q, p, e)
			}
			p.part = wire.Lead{} // we had that part, and have the directory now
			return r.beginAgain(q, p, true)
		default:
			return r.refuse(q, p, e)
		}
		return r.askAllies(q, p, r.cfg.Rank)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		p := ext(q).pact
		e, name, found := r.checkPart(&p.own)
		switch {
		case e == eAGAIN:
			r.learn(p, name, found)
			return r.beginAgain(q, p, name.None())
		case e != ok:
			return r.refuse(q, p, e)
		}
		if e := r.askAllies(q, p, wire.MaxRanks); e != ok {
			return e
		}
		for i := range p.own.names {
			q.DependOn(&p.own.names[i].dn.Stamp)
			q.DependOn(&p.own.names[i].dn.Parent().Stamp)
		}
		switch {
		case p.verdict != ok:
			return p.verdict
		case p.same:
			q.Reply(&wire.Reply{Tid: q.Tid})
			return ok
		}
		whiteout, e := r.whiteoutIno(q)
		if e == ok {
			r.seal(q, p, whiteout)
		}
		return e
	},
}

// together goes on with q as a pact. away, if not 0, is an inode that q.to has.
func (r *Rank) together(q *request.Request, away wire.Ino) errno.Code {
	if q.Replayed {
		r.logf(LogError, "%v was answered early, and needs %v of mds.%d", q, away, q.Remote.Rank)
		return eXDEV // no answer to one is early
	}
	p := &pact{q: q, req: q.ID(), at: map[wire.Ino]wire.Rank{}}
	if away != 0 {
		p.at[away] = q.Remote.Rank
	}
	r.pacts = append(r.pacts, p)
	ext(q).pact, q.Handler, q.Authorised = p, boundOp{r, &opPact}, true
	q.Unpin()
	q.Locks.Begin()
	return opPact.plan(r, q)
}

func (p *pact) alive() bool { return p.q.Ref().Alive() && p.q.ID() == p.req }

// askAllies asks the next of the ranks below one to prepare, if one has not, and parks q till then.
func (r *Rank) askAllies(q *request.Request, p *pact, below wire.Rank) errno.Code {
	for !p.others.Ask(r.peers, r.cfg.Rank, below) {
		if !r.fault(FaultDecideEarly) {
			return q.ParkLocked(whyAllies)
		}
		rank, _ := p.others.Awaited()
		p.others.Vote(rank, &wire.Prepared{})
	}
	return ok
}

// withdraw ends an attempt: nothing has happened.
func (r *Rank) withdraw(p *pact) {
	if !r.fault(FaultAbortUntold) {
		p.others.Abort(r.peers)
	}
	p.id, p.own, p.others, p.verdict, p.same = 0, part{}, twophase.Ballot{}, ok, false
	p.climbs, p.ask = nil, nil
}

// beginAgain has q surveyed anew, at once or after a pause.
func (r *Rank) beginAgain(q *request.Request, p *pact, pause bool) errno.Code {
	r.withdraw(p)
	if p.tries++; pause || p.tries%pactTries == 0 {
		r.env.Timers.Set(&p.until, r.env.Now+pactPause)
		clear(p.at) // looked for again: what was told may be old
		p.dst, p.part = wire.Lead{}, wire.Lead{}
	} else {
		q.Requeue()
	}
	return q.Park(whyAgain)
}

// learn keeps what a name of another rank, or of ours, was found to lead to.
func (r *Rank) learn(p *pact, name wire.NameAt, found wire.Lead) {
	switch {
	case name.None() && found.Ino != 0 && found.Ino == p.part.Ino:
		p.part = wire.Lead{} // it has gone on: who has the directory knows where to
	case name.None() && found.Ino != 0:
		p.at[found.Ino] = found.At
	case (name.Dir == p.q.NewDir || name.Dir == p.part.Ino) && name.Name == p.q.NewName:
		p.dst = found
	}
	p.refused = ok // that was about something else
}

// tendPacts looks after those whose request has ended, and those that have rested.
func (r *Rank) tendPacts() {
	if r.env.State == stateActive {
		r.coordinator.Run(r.env.Now)
	}
	if len(r.pacts) == 0 {
		return
	}
	for _, p := range r.pacts {
		if p.until.Due(r.env.Now) && p.alive() {
			r.env.Timers.Stop(&p.until)
			p.q.Requeue()
		}
		if p.ask != nil && p.alive() && p.retry.Due(r.env.Now) {
			// What had it may have left the other rank's cache with whoever waited for it.
			r.env.Timers.Set(&p.retry, r.env.Now+askAgain)
			r.peers.Send(p.askOf, 0, p.ask)
		}
		if p.alive() && r.waitsForNobody(p) {
			r.beginAgain(p.q, p, true)
		}
	}
	r.settle()
	keep := r.pacts[:0]
	for _, p := range r.pacts {
		if p.alive() {
			keep = append(keep, p)
		} else {
			r.env.Timers.Stop(&p.until, &p.retry)
			r.withdraw(p)
		}
	}
	clear(r.pacts[len(keep):])
	r.pacts = keep
}

// waitsForNobody: a rank that p waits for has stopped. What it had others have now.
func (r *Rank) waitsForNobody(p *pact) bool {
	gone := func(n wire.Rank) bool {
		return r.env.FSMap != nil && (r.env.FSMap.Ranks[n].State == clustermap.RankStopped || r.env.FSMap.Ranks[n].State == clustermap.RankNone)
	}
	rank, m := p.others.Awaited()
	return p.ask != nil && gone(p.askOf) || m != nil && gone(rank)
}

func (r *Rank) pactOf(id uint64) *pact {
	i := slices.IndexFunc(r.pacts, func(p *pact) bool { return p.id == id && id != 0 && p.alive() })
	if i < 0 {
		return nil
	}
	return r.pacts[i]
}

// onPrepared: a rank has its part ready, or refuses it, or asks what has become of it.
func (r *Rank) onPrepared(from wire.Rank, m *wire.Prepared) {
	p := r.pactOf(m.ID)
	if p == nil {
		if errno.Code(m.Errno) == ok {
			r.coordinator.Answer(from, m.ID)
		}
		return
	}
	if !p.others.Vote(from, m) {
		return
	}
	switch e := errno.Code(m.Errno); {
	case e == ok && m.Asks:
		r.beginAgain(p.q, p, true)
	case e == ok:
		if m.Path != "" {
			p.path = m.Path
		}
		p.q.Requeue()
	case e == eXDEV && !m.Name.None():
		p.part = m.Found // a third rank has that part of the directory
		r.beginAgain(p.q, p, false)
	case e == eSTALE && p.part.Ino != 0 && p.part.At == from:
		p.part = wire.Lead{} // it is no more, or not there
		r.beginAgain(p.q, p, true)
	case e == eAGAIN || e == eXDEV:
		r.learn(p, m.Name, m.Found)
		r.beginAgain(p.q, p, m.Name.None() && m.Found.Ino == 0)
	default:
		if r.refuse(p.q, p, e) != parked {
			p.answer = e
			p.q.Requeue()
		}
	}
}

// refuse: a rank, or this one, cannot do its part. That is no answer yet, as the names may lead elsewhere by now: they are
// looked at again with all of them held. The answer is e when not even that can be done.
func (r *Rank) refuse(q *request.Request, p *pact, e errno.Code) errno.Code {
	if p.verdict != ok {
		return e
	}
	p.refused = e
	return r.beginAgain(q, p, false)
}

// seal is the commit point.
func (r *Rank) seal(q *request.Request, p *pact, whiteout wire.Ino) {
	for i := range p.own.names { // a link learns from who has the inode what it leads to
		if n := &p.own.names[i]; n.Now.Ino != 0 && n.Now.Type == 0 {
			for _, found := range p.others.Prepared {
				if found.Ino == n.Now.Ino {
					n.Now.Type = found.Type
				}
			}
		}
	}
	if p.path == "" {
		p.path = r.replicas.Ancestors.Path(p.own.names[len(p.own.names)-1].dn.Parent())
	}
	p.own.path = p.path
	ent := r.updates.Begin()
	r.doPart(ent, &p.own)
	r.leaveWhiteout(ent, q, p.own.names[0].dn, whiteout)
	r.coordinator.Commit(&ent.Update, p.id, p.path, &p.others)
	q.Commit(ent, p.about())
	r.coordinator.Announce(p.id)
	r.afterPart(&p.own)
	p.others, p.id = twophase.Ballot{}, 0
	r.counts.Pacts++
	if q.IsInternal() {
		r.cede(q.Ino) // the next one
		return
	}
	rep := r.pactReply(q, p)
	r.sessions.Send(q.Session, max(q.Pos, q.Stamp), uint64(q.Tid), rep) // never early: other ranks will have it whatever becomes of us
}

// about is the inode that a pact moves, links or takes a name from.
func (p *pact) about() wire.Ino {
	if p.q.Op == wire.OpLink {
		return p.q.Other
	}
	return p.own.names[0].Was.Ino
}

// pactReply is what the author hears: of our own names and directories.
func (r *Rank) pactReply(q *request.Request, p *pact) *wire.Reply {
	rep := &wire.Reply{Tid: q.Tid, Dir: q.StatDir(p.own.names[0].dn.Parent())}
	dn := p.own.names[0].dn
	switch q.Op {
	case wire.OpRename:
		if len(p.own.names) > 1 {
			if to := p.own.names[1].dn; to.Parent() != dn.Parent() {
				rep.Dir2 = q.StatDir(to.Parent())
			}
			rep.Lease = r.leases.GrantRenamed(p.own.names[1].dn, q.Session)
		}
		if q.RenameFlags&wire.RenameExchange != 0 {
			r.leases.GrantRenamed(dn, q.Session)
		}
		return rep
	case wire.OpLink:
		if dn.Inode() != nil {
			rep.Target = q.Stat(dn.Inode())
		} else {
			rep.Far = &wire.Far{Ino: dn.Ino(), Rank: p.own.names[0].Now.At, Type: dn.Type()}
		}
	}
	rep.Lease = r.leases.GrantOwn(dn, q.Session)
	return rep
}
