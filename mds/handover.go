package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Hand-over: a directory changes its rank because this rank wants it so, and not a person with a pin: the
// balancer, a divided directory, a rank that is to stop. It is the exchange of export.go, driven by a
// request of the rank's own. Nobody's wish for a place is changed by it: a directory without a pin has none
// after it, and any rank may hand it on in the same way.
//
// The name of a directory stays where it is, so one that was taken from the rank with its name goes back to
// that one, which hands it on (HandOn).

// wish is what a request of the rank's own is to bring about.
type wish struct {
	to   wire.Rank
	why  string
	done func(errno.Code)

	patient  bool // it may take longer than the freeze budget
	unpinned bool // EPERM when something below has a pin: it would go along
}

// handOver gives directory ino with all that is below it to rank to, in steps to come. done hears the end, in a
// step's background and with the directory out of the cache: ok, it is not ours any more (by way of the rank
// that has its name it may still be under way to its end); or why it stays, and then nothing has happened:
//
//	eSTALE      it is not ours, or is no more
//	eINVAL      no directory that could be handed over, or there is no such rank
//	eBUSY       it is being handed over already, or what is below cannot go now: try later
//	eAGAIN      the other rank is not active
//	eTIMEDOUT   it would stand still for longer than the freeze budget: try when there is less to do
//	e2BIG, eNOSPC   as for a pin (docs/internals/ranks.md)
//
// A crash of this rank ends it without a word. why is for people: it stands in `capstan why` and the log.
func (r *Rank) handOver(ino wire.Ino, to wire.Rank, why string, done func(errno.Code)) *wish {
	q := r.internal("handover", ino)
	ext(q).wish = &wish{to: to, why: why, done: done}
	q.AllowFrag, q.Handler = true, describedOp{q.Handler, fmt.Sprintf("handover ino %v to mds.%d: %s", ino, to, why)}
	q.Requeue() // not run here: who calls may be a request, or hold something
	return ext(q).wish
}

var opHandOver = opDesc{
	name: "handover",
	plan: func(r *Rank, q *request.Request) errno.Code {
		if e := r.planHandOver(q); e != ok {
			return r.endWish(q, e)
		}
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		if ext(q).wish.to == r.cfg.Rank {
			return r.endWish(q, ok)
		}
		x := r.exports[q.Ino]
		gone, e := r.export(q, q.In)
		if gone && x.To != ext(q).wish.to {
			r.peers.Send(x.To, q.Pos, &wire.HandOn{Ino: q.Ino, To: ext(q).wish.to, Why: ext(q).wish.why})
		}
		return r.endWish(q, e)
	},
}

func (r *Rank) planHandOver(q *request.Request) errno.Code {
	in, e := q.Inode(q.Ino)
	if e != ok {
		return e
	}
	to := ext(q).wish.to
	switch {
	case in.IsStray():
		return eSTALE
	case !in.IsDir() && !in.InLinksDir() || in == r.root:
		return eINVAL
	}
	q.In = in
	q.Disown()
	if to == r.cfg.Rank {
		return ok
	}
	x := r.exports[q.Ino]
	switch t := r.subtrees.Get(q.Ino); {
	case !r.mayHave(in, to):
		return eINVAL
	case x != nil && x.Req != q.ID():
		return eBUSY
	case t != nil:
		to = t.Rank
	}
	if x == nil && r.env.FSMap != nil && r.env.FSMap.Ranks[to].State != stateActive {
		return eAGAIN // a person's pin waits for it: who hands over by himself has other things to do
	}
	if r.full() {
		return eNOSPC
	}
	if in.IsDir() {
		if _, e := q.Fetch(in); e != ok {
			return e
		}
	}
	return r.planExport(q, in, to, in.Rec.ExportPin())
}

// endWish notes how a hand-over has ended, for who wanted it.
func (r *Rank) endWish(q *request.Request, e errno.Code) errno.Code {
	if e == parked {
		return e
	}
	if e == redirected {
		e = eSTALE // it went to another rank since it was wished for
	}
	if done := ext(q).wish.done; done != nil {
		r.log.WhenDurable(q.Pos, func() { r.ended = append(r.ended, func() { done(e) }) }) // a crash must not take it back
	}
	return e
}

// tellEnded tells who wanted hand-overs how they ended.
func (r *Rank) tellEnded() {
	if len(r.ended) == 0 {
		return
	}
	list := r.ended
	r.ended = nil
	for _, fn := range list {
		fn()
	}
	r.settle() // it may have wished for the next one
}

// onHandOn: a directory that came back is to go on to another rank.
func (r *Rank) onHandOn(from wire.Rank, m *wire.HandOn) {
	if t := r.subtrees.Get(m.Ino); t != nil && t.State == record.Importing { // it is not quite here
		t.Wait(func() { r.onHandOn(from, m) })
		return
	}
	r.handOver(m.Ino, m.To, m.Why, func(e errno.Code) {
		if e != ok && e != eSTALE {
			r.logf(LogInfo, "%v, which mds.%d gave back for mds.%d (%s), stays: errno %d", m.Ino, from, m.To, m.Why, e)
		}
	})
}
