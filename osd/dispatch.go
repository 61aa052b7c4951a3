package osd

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/reconcile"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// peerMsg passes a message of the current interval to its component, if the sender's role and
// this OSD's allow it.
func (p *pg) peerMsg(from wire.OSDID, ev *Event) {
	if p.incompleteMember() {
		return
	}
	if p.primary() {
		p.fromReplica(from, ev)
		return
	}
	if from != p.set.Primary {
		p.betweenReplicas(from, ev)
		return
	}
	if m, ok := ev.Msg.(*wire.ObjFetch); ok { // an OSD that has left may still have a good copy
		p.repairs.OnFetch(from, m)
	} else if p.set.Role != acting.None {
		p.o.intake.receive(p, ev)
	}
}

// betweenReplicas handles the copies that a learner gets from a member.
func (p *pg) betweenReplicas(from wire.OSDID, ev *Event) {
	switch m := ev.Msg.(type) {
	case *wire.CopyGet:
		if p.set.Role == acting.Member && p.reconciler.Reconciled() {
			p.source.OnCopyGet(from, m)
		}
	case *wire.CopyObj:
		p.learner.OnCopy(from, m, ev.Data, ev.Sums)
	}
}

func (p *pg) fromReplica(from wire.OSDID, ev *Event) {
	switch m := ev.Msg.(type) {
	case *wire.ReplAck:
		p.onAck(from, m)
	case *wire.ReconState:
		p.peering.OnState(from, m)
	case *wire.LearnReq:
		p.onLearnReq(from, ev.From, m)
	case *wire.CopyNext:
		p.source.OnCopyNext(from, m)
	case *wire.CopyGet:
		p.source.OnCopyGet(from, m)
	case *wire.CopyObj:
		p.scrubs.OnPart(from, m, ev.Data)
	case *wire.ScrubMap:
		p.scrubs.OnMap(from, m)
	case *wire.ObjFetched:
		p.repairs.OnFetched(from, m, ev.Data)
	case *wire.ObjBad:
		p.repairs.OnBad(from, m)
	}
}

// onLearnReq starts a learner, unless that could overwrite the best copy of something.
func (p *pg) onLearnReq(from wire.OSDID, inst wire.Instance, m *wire.LearnReq) {
	shown := reconcile.Copy{On: from, Committed: m.Committed, Last: m.Last, Whole: m.Sound}
	if !p.standing.MayFill(shown) || p.repairs.AskLearner(from) || !p.source.OnLearnReq(inst, m) {
		return
	}
	p.standing.Cuts(m.Last)
	how, missing := p.source.Progress(p.set.Peer(from))
	p.scrubs.LearnerStarted(how == "copy" && missing > 0)
	p.repairs.SearchAgain()
	p.touch()
}

func (p *pg) fromPrimary(ev *Event) {
	member := p.set.Role == acting.Member
	switch m := ev.Msg.(type) {
	case *wire.Repl:
		p.receiver.OnRepl(ev.From, m, ev.Data, ev.Sums, !ev.Lent)
	case *wire.Recon:
		if member {
			p.receiver.OnLeaseRequest(ev.From, m.Sent)
			p.reconciler.OnRecon(m)
		}
	case *wire.ReconFix:
		p.reconciler.OnFix(m, ev.Data)
	case *wire.LearnStart:
		if m.Forgot && p.set.Role == acting.Learner && !p.learner.Started() {
			p.standing.Forgot()
		}
		p.learner.OnStart(m)
	case *wire.CopyRange:
		p.learner.OnRange(m)
	case *wire.CopyGet:
		if member {
			p.scrubs.OnPartRequest(m)
		}
	case *wire.CopyObj:
		if member {
			p.scrubs.OnPart(p.set.Primary, m, ev.Data)
		} else {
			p.learner.OnCopy(p.set.Primary, m, ev.Data, ev.Sums)
		}
	case *wire.ScrubReq:
		if m.Damaged != "" {
			p.repairs.OnList(m.Damaged)
		} else {
			p.scrubs.OnRequest(m)
		}
	case *wire.ObjMend:
		p.repairs.OnMend(m, ev.Data)
	}
}

// onAck takes an acknowledgement. It also carries a lease and the replica's fullness.
func (p *pg) onAck(from wire.OSDID, m *wire.ReplAck) {
	e, q := &p.o.env, p.set.Peer(from)
	if q == nil || q.Instance != e.Map.OSDs[from].Instance && !q.Learner {
		return
	}
	p.leaseFrom(q, m.Sent)
	p.o.space.SetPeer(from, m.Full, m.NearFull)
	switch {
	case q.Learner:
		if !q.Confirmed {
			return
		}
	case m.Confirm:
		if p.peering.Confirm(q, m) {
			p.tryActivate()
			p.advance(wire.NoOSD)
			return
		}
	case !p.o.rules.acksCount(q):
		return
	}
	q.Full = m.Full != space.HasRoom
	q.AnsweredAt = e.Now
	p.members.OnAck(q, m.Version, m.Gap || q.Full)
	if p.sender.OnAck(q, m) {
		p.touch()
	}
	p.releaseRoom(from, q.Acked)
	p.advance(from)
	p.members.ConsiderAdding(q)
}
