package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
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
	if _, query := ev.Msg.(*wire.SumsAsk); query && !r.env.Active() {
		return // its sender repeats it for as long as it waits
	}
	if r.env.State == clustermap.RankStopped { // perhaps before it had read what it needs: it is said to the next holder again
		return
	}
	if r.locks.Handle(ev.Rank, ev.Msg) || r.guard.Handle(ev.Rank, ev.Msg) || r.readReplicas.Handle(ev.Rank, ev.Msg) {
		return
	}
	starts := replica.Starts(ev.Msg)
	switch m := ev.Msg.(type) {
	case *wire.RankLoad, *wire.MoveDir, *wire.SpreadDir, *wire.StopPlacing, *wire.MoveEnded: // these may be lost
		if r.env.Active() && !r.placer.Handle(ev.Rank, ev.Msg) {
			r.balancer.Handle(ev.Rank, ev.Msg)
		}
		return
	case *wire.CountOwners: // so may this
		r.quotas.Census.OnMessage(m)
		return
	case *wire.Export, *wire.GiveBack, *wire.Sums, *wire.HandOn, *wire.Prepare, *wire.Climb, *wire.Charge, *wire.SnapRound:
		starts = true
	}
	if !r.log.Writable() || r.env.State < clustermap.RankReconnect && !r.txns.Resolves(ev.Msg) || starts && !r.env.Active() {
		if r.env.State <= clustermap.RankActive && (len(r.earlyPeers) < earlyAsked || !repeated(ev.Msg)) {
			r.earlyPeers = append(r.earlyPeers, *ev)
		}
		return
	}
	switch from, msg := ev.Rank, ev.Msg; {
	case r.replicas.Handle(from, ev.Instance, msg), r.stats.Handle(from, msg):
	case r.txns.Handle(from, msg), r.migrator.Handle(from, msg), r.snaps.handle(from, msg):
	case msg.WireType() == wire.TQuotaNotice:
		r.quotas.NotifyClients()
	default:
		r.env.Warnf("mds.%d: unexpected %v", ev.Rank, ev.Msg.WireType())
	}
}

// earlyAsked is how much is kept of what came too early before that is left out which is said again every second.
const earlyAsked = 1000

// repeated reports whether the sender of m sends it again until it has an answer. Each of the other
// messages belongs to a transaction or an export that waits, so their number does not grow with time.
func repeated(m wire.Message) bool {
	_, climb := m.(*wire.Climb)
	return climb || replica.Starts(m)
}

// replayPeers takes what came too early, once it may be taken.
func (r *Rank) replayPeers() {
	if len(r.earlyPeers) == 0 || r.env.State < clustermap.RankReconnect && !r.txns.Resolving() {
		return
	}
	list := r.earlyPeers
	r.earlyPeers = nil
	r.env.Work(len(list))
	for i := range list {
		r.fromPeer(&list[i])
	}
	r.settle()
}

// peerUp says everything again that waits for an answer of a rank.
func (r *Rank) peerUp(to wire.Rank) {
	if !r.log.Writable() || r.env.State < clustermap.RankReconnect && !r.txns.Resolving() {
		return // asked when the journal has been read
	}
	r.peers.Discard(to) // what was queued is said again by what follows, or is an answer to a life that is over
	if r.txns.PeerUp(to); r.txns.Resolving() {
		return
	}
	r.locks.Deadlocks.PeerUp(r.env.Now)
	r.stats.PeerUp(to)
	r.replicas.PeerUp(to)
	r.placer.PeerUp(to)
	r.migrator.PeerUp(to)
	r.snaps.peerUp(to)
}

// answerForStopped stands in for the answers of stopped ranks, which a failover may have lost.
func (r *Rank) answerForStopped() {
	if !r.log.Writable() || r.env.State < clustermap.RankReconnect && !r.txns.Resolving() {
		return
	}
	if r.txns.RanksStopped(); r.env.Active() {
		r.migrator.RanksStopped()
		r.stats.RanksStopped()
	}
}

func (r *Rank) dropPrepare(from wire.Rank, id uint64) {
	r.earlyPeers = slices.DeleteFunc(r.earlyPeers, func(ev Event) bool {
		m, is := ev.Msg.(*wire.Prepare)
		return is && ev.Rank == from && m.ID == id
	})
}
