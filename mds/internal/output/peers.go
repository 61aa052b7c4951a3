package output

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/wire"
)

// Peers sends messages to other ranks, each in its own order.
type Peers struct {
	Journal stamp.Journal
	Deliver func(wire.Rank, wire.Message)
	peers   []*peer
}

type peer struct {
	rank  wire.Rank
	queue stamp.Queue[wire.Message]
}

// NewPeers passes messages to send.
func NewPeers(log stamp.Journal, send func(wire.Rank, wire.Message)) *Peers {
	return &Peers{Journal: log, Deliver: send}
}

// Send sends m once the journal is durable up to after and earlier messages to the rank have left.
func (p *Peers) Send(to wire.Rank, after journal.Pos, m wire.Message) {
	i := slices.IndexFunc(p.peers, func(x *peer) bool { return x.rank == to })
	if i < 0 {
		i = len(p.peers)
		p.peers = append(p.peers, &peer{rank: to})
	}
	if !p.peers[i].queue.Hold(m, after, p.Journal.Durable()) {
		p.Deliver(to, m)
	}
}

// Waiting reports whether a message waits for the journal.
func (p *Peers) Waiting() bool {
	return slices.ContainsFunc(p.peers, func(x *peer) bool { return x.queue.Len() > 0 })
}

// Release sends the messages whose stamps have become durable.
func (p *Peers) Release() {
	for _, x := range p.peers {
		x.queue.Release(p.Journal.Durable(), func(m wire.Message) { p.Deliver(x.rank, m) })
	}
}

// Discard drops the messages that wait for a rank.
func (p *Peers) Discard(to wire.Rank) {
	for _, x := range p.peers {
		if x.rank == to {
			*x = peer{rank: to}
		}
	}
}
