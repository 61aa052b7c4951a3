package mds

import (
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// What the journal has of pacts: parts that were promised to other ranks, and decisions that not all of them
// have carried out. Like the table of moves these lines are repeated by the head of every segment.
//
//	prepared   we will do this when mds.N says so; nothing of it shows yet
//	decided    it has happened: whoever asks is told so. No line: it has not, and will not
//
// A rank that finds "prepared" when it comes back asks, and serves nobody before it knows: what the part
// touches must not be seen as it was. The one that it asks needs no more than its own journal to answer, so two
// that come back together answer each other.

// line is what the journal has of a part.
func (x *prep) line(s record.TransactionState) record.Transaction {
	rec := record.Transaction{State: s, By: x.by, ID: x.m.ID}
	if s == record.Prepared {
		b, err := wire.Append(nil, x.m)
		must.NoErr(err, "part of mds.%d's %d", x.by, x.m.ID)
		rec.Part = b
	}
	return rec
}

// decision is a pact of ours that has happened.
type decision struct {
	id    uint64
	path  string
	left  []wire.Rank // who has not said that its part is done
	retry timer.Timer // when they are told again
}

func (r *Rank) lineOf(d *decision, s record.TransactionState) record.Transaction {
	return record.Transaction{State: s, By: r.cfg.Rank, ID: d.id, Left: d.left, Path: d.path}
}

// openParts are all lines, in the order in which they came.
func (r *Rank) openParts() (out []record.Transaction) {
	if r.fault(FaultHeadNoParts) {
		return nil
	}
	for _, x := range r.preps {
		if x.durable {
			out = append(out, x.line(record.Prepared))
		}
	}
	for _, d := range r.decisions {
		out = append(out, r.lineOf(d, record.Committed))
	}
	return out
}

func (r *Rank) setDecision(ent *entry, d *decision) {
	r.decisions = append(r.decisions, d)
	ent.Parts = append(ent.Parts, r.lineOf(d, record.Committed))
}

// tellDecision answers who does not know what became of a part.
func (r *Rank) tellDecision(to wire.Rank, id uint64) {
	m := &wire.Decided{ID: id}
	for _, d := range r.decisions {
		if d.id == id {
			m.Do, m.Path = true, d.path
		}
	}
	r.peers.Send(to, r.log.End(), m)
}

// tendDecisions tells those again who have not answered for long: an answer is lost when the session toward us begins anew just then.
func (r *Rank) tendDecisions() {
	if r.state != stateActive {
		return
	}
	for _, d := range r.decisions {
		if !d.retry.Due(r.now) {
			r.timers.Advance(&d.retry, r.now+askAgain)
			continue
		}
		r.timers.Set(&d.retry, r.now+askAgain)
		for _, n := range d.left {
			r.tellDecision(n, d.id)
		}
	}
}

// onPartDone: a rank will not ask again. The line goes with whatever is journaled next.
func (r *Rank) onPartDone(from wire.Rank, m *wire.PartDone) {
	i := slices.IndexFunc(r.decisions, func(d *decision) bool { return d.id == m.ID })
	if i < 0 {
		return
	}
	d := r.decisions[i]
	d.left = slices.DeleteFunc(d.left, func(n wire.Rank) bool { return n == from })
	if len(d.left) == 0 {
		r.timers.Stop(&d.retry)
		r.decisions = slices.Delete(r.decisions, i, i+1)
		r.partsOver = append(r.partsOver, r.lineOf(d, record.Finished))
	}
}

// replayPart takes a line of the journal in.
func (r *Rank) replayPart(v *record.Transaction) error {
	if v.State == record.Finished && r.fault(FaultPartTwice) {
		return nil
	}
	r.preps = slices.DeleteFunc(r.preps, func(x *prep) bool { return x.by == v.By && x.m.ID == v.ID })
	r.decisions = slices.DeleteFunc(r.decisions, func(d *decision) bool { return v.By == r.cfg.Rank && d.id == v.ID })
	switch v.State {
	case record.Finished:
	case record.Committed:
		r.decisions = append(r.decisions, &decision{id: v.ID, path: v.Path, left: slices.Clone(v.Left)})
	case record.Prepared:
		m := &wire.Prepare{}
		if err := wire.Unmarshal(v.Part, m); err != nil {
			return fmt.Errorf("mds: part %d of mds.%d: %w", v.ID, v.By, err)
		}
		r.preps = append(r.preps, &prep{by: v.By, m: m, durable: true})
	default:
		return fmt.Errorf("mds: part %d of mds.%d: state %d", v.ID, v.By, v.State)
	}
	return nil
}

// resolve asks what became of parts that the journal has, and goes on with then when all are known.
func (r *Rank) resolve(then func()) {
	r.resolved = then
	if r.fault(FaultResolveGuess) {
		for len(r.preps) > 0 {
			r.dropPart(r.preps[0])
		}
	}
	early := r.earlyPeers
	r.earlyPeers = nil
	for i := range early {
		r.fromPeer(&early[i])
	}
	for _, x := range r.preps {
		r.logf(LogInfo, "mds.%d is asked what became of its %v", x.by, x.m.Op)
		r.sayPrepared(x)
	}
	for _, d := range r.decisions {
		for _, n := range d.left {
			r.peers.Send(n, r.log.End(), &wire.Decided{ID: d.id, Do: true, Path: d.path})
		}
	}
	r.answerForStopped()
	r.endResolve()
}

// endResolve goes on with the start when no part is in doubt any more.
func (r *Rank) endResolve() {
	if then := r.resolved; then != nil && len(r.preps) == 0 {
		r.resolved = nil
		then()
		r.settle()
	}
}

// sayPrepared says, or says again, that a part is promised.
func (r *Rank) sayPrepared(x *prep) {
	r.peers.Send(x.by, x.pos, &wire.Prepared{ID: x.m.ID, Found: x.found, Path: x.path, Asks: x.q == nil})
}

// partsUp says everything about pacts again that waits for an answer of a rank.
func (r *Rank) partsUp(to wire.Rank) {
	for _, x := range r.preps {
		if x.by == to && x.durable && !x.do {
			r.sayPrepared(x)
		}
	}
	for _, d := range r.decisions {
		if slices.Contains(d.left, to) {
			r.peers.Send(to, r.log.End(), &wire.Decided{ID: d.id, Do: true, Path: d.path})
		}
	}
	for _, p := range r.pacts {
		if p.ask != nil && p.askOf == to && p.alive() {
			r.peers.Send(to, 0, p.ask)
		}
		for i := range p.others {
			if a := &p.others[i]; a.rank == to && a.asked && !a.prepared && p.alive() {
				r.peers.Send(to, 0, a.m)
			}
		}
	}
}

var errPartLost = errors.New("a part that was promised to another rank cannot be done")

func partLost(x *prep, e errno) error {
	return fmt.Errorf("mds: %w: errno %d of mds.%d's %v %+v", errPartLost, e, x.by, x.m.Op, x.m)
}

// resolves reports whether m can be taken while the start waits for an answer.
func (r *Rank) resolves(m wire.Message) bool {
	switch m.(type) {
	case *wire.Prepared, *wire.Decided, *wire.PartDone:
		return r.resolved != nil
	}
	return false
}
