package mds

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// openParts are all lines, in the order in which they came.
func (r *Rank) openParts() (out []record.Transaction) {
	return append(r.participant.Records(), r.coordinator.Records()...)
}

// replayPart takes a line of the journal in.
func (r *Rank) replayPart(v *record.Transaction) error {
	r.coordinator.Replay(v)
	return r.participant.Replay(v)
}

// resolve asks what became of parts that the journal has, and goes on with then when all are known.
func (r *Rank) resolve(then func()) {
	r.resolved = then
	if r.fault(FaultResolveGuess) {
		r.participant.AbortFrom(func(wire.Rank) bool { return true })
	}
	early := r.earlyPeers
	r.earlyPeers = nil
	for i := range early {
		r.fromPeer(&early[i])
	}
	for _, x := range r.participant.Parts() {
		r.logf(LogInfo, "mds.%d is asked what became of its %v", x.Coordinator, x.Request.Op)
	}
	r.participant.Resend(wire.NoRank)
	r.coordinator.Resend(wire.NoRank)
	r.answerForStopped()
	r.endResolve()
}

// endResolve goes on with the start when no part is in doubt any more.
func (r *Rank) endResolve() {
	if then := r.resolved; then != nil && len(r.participant.Parts()) == 0 {
		r.resolved = nil
		then()
		r.settle()
	}
}

// partsUp says everything about pacts again that waits for an answer of a rank.
func (r *Rank) partsUp(to wire.Rank) {
	r.participant.Resend(to)
	r.coordinator.Resend(to)
	for _, p := range r.pacts {
		if p.ask != nil && p.askOf == to && p.alive() {
			r.peers.Send(to, 0, p.ask)
		}
		if rank, m := p.others.Awaited(); rank == to && p.alive() {
			r.peers.Send(to, 0, m)
		}
	}
}

var errPartLost = errors.New("a part that was promised to another rank cannot be done")

func partLost(x *prep, e errno.Code) error {
	return fmt.Errorf("mds: %w: errno %d of mds.%d's %v %+v", errPartLost, e, x.Coordinator, x.Request.Op, x.Request)
}

// resolves reports whether m can be taken while the start waits for an answer.
func (r *Rank) resolves(m wire.Message) bool {
	switch m.(type) {
	case *wire.Prepared, *wire.Decided, *wire.PartDone:
		return r.resolved != nil
	}
	return false
}
