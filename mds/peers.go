package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/wire"
)

// Conversations with other ranks. What is said to one is an effect like any other: it carries the
// journal position that it rests on, and leaves in order (ES, ES4). The shell opens a session toward
// a rank when there is something to say, and says PeerUp whenever it begins anew: then everything
// that waits for an answer of that rank is said again, since what was said before may be lost with
// the life of the peer that heard it.

// fromPeer takes a message of another rank. Before the journal has been read nothing can be
// answered, and nothing new is begun before the rank is active.
func (r *Rank) fromPeer(ev *Event) {
	if r.env.State == stateStopped { // perhaps before it had read what it needs: it is said to the next holder again
		return
	}
	if r.aboutLoad(ev) || r.locks.Handle(ev.Rank, ev.Msg) || r.guard.Handle(ev.Rank, ev.Msg) {
		return
	}
	starts := replica.Starts(ev.Msg)
	switch ev.Msg.(type) {
	case *wire.Export, *wire.GiveBack, *wire.Sums, *wire.HandOn, *wire.Prepare, *wire.Climb, *wire.Charge:
		starts = true
	}
	if !r.log.Writable() || r.env.State < stateReconnect && !r.txns.Resolves(ev.Msg) || starts && r.env.State != stateActive {
		if r.env.State <= stateActive && !(len(r.earlyPeers) >= earlyAsked && replica.Starts(ev.Msg)) {
			r.earlyPeers = append(r.earlyPeers, *ev)
		}
		return
	}
	if r.replicas.Handle(ev.Rank, ev.Instance, ev.Msg) || r.stats.Handle(ev.Rank, ev.Msg) || r.txns.Handle(ev.Rank, ev.Msg) {
		return
	}
	switch m := ev.Msg.(type) {
	case *wire.QuotaNotice:
		r.quotas.NotifyClients()
	case *wire.Export:
		r.onExport(ev.Rank, m)
	case *wire.Imported:
		r.onImported(ev.Rank, m)
	case *wire.ExportEnd:
		r.onExportEnd(ev.Rank, m)
	case *wire.ExportAsk:
		r.onExportAsk(ev.Rank, m)
	case *wire.ImportEnded:
		r.onImportEnded(ev.Rank, m)
	case *wire.GiveBack:
		r.onGiveBack(ev.Rank, m)
	case *wire.Kept:
		r.onKept(m)
	case *wire.HandOn:
		r.onHandOn(ev.Rank, m)
	default:
		r.logf(LogWarn, "mds.%d: unexpected %v", ev.Rank, ev.Msg.WireType())
	}
}

// earlyAsked is how much is kept of what came too early before that is left out which is said again every second.
const earlyAsked = 1000

// replayPeers takes what came too early, once it may be taken.
func (r *Rank) replayPeers() {
	if len(r.earlyPeers) == 0 || r.env.State < stateReconnect && !r.txns.Resolving() {
		return
	}
	list := r.earlyPeers
	r.earlyPeers = nil
	for i := range list {
		r.fromPeer(&list[i])
	}
	r.settle() // some of it were wishes
}

// peerUp says everything again that waits for an answer of a rank.
func (r *Rank) peerUp(to wire.Rank) {
	if !r.log.Writable() || r.env.State < stateReconnect && !r.txns.Resolving() {
		return // asked when the journal has been read
	}
	r.peers.Discard(to) // what was queued is said again by what follows, or is an answer to a life that is over
	if r.txns.PeerUp(to); r.txns.Resolving() {
		return
	}
	r.locks.Deadlocks.PeerUp(r.env.Now)
	r.stats.PeerUp(to)
	r.replicas.PeerUp(to)
	r.spread.PeerUp(to)
	for _, x := range r.sortedExports() {
		if x.To == to && x.offered && !x.acked {
			r.offer(x)
		}
	}
	for _, m := range r.subtrees.Sorted() {
		if m.Rank != to {
			continue
		}
		switch {
		case m.State == record.Importing && !m.Installing:
			r.peers.Send(to, r.log.End(), &wire.Imported{Ino: m.Ino, Attempt: m.Attempt})
			r.peers.Send(to, r.log.End(), &wire.ExportAsk{Ino: m.Ino, Attempt: m.Attempt})
		case m.State == record.Exported && !m.Acknowledged:
			r.peers.Send(to, r.log.End(), r.subtrees.Outcome(m))
		}
		if m.State == record.Exported && m.Awaited() {
			r.peers.Send(to, 0, &wire.GiveBack{Ino: m.Ino})
		}
	}
}

// askEnds is peerUp for what a replay found undecided: the ranks it came from are asked.
func (r *Rank) askEnds() {
	if r.fault(FaultNoAsk) {
		return
	}
	asked := map[wire.Rank]bool{}
	for _, m := range r.subtrees.Sorted() {
		if (m.State == record.Importing || m.State == record.Exported && !m.Named) && !asked[m.Rank] {
			asked[m.Rank] = true
			r.peerUp(m.Rank)
		}
	}
}
