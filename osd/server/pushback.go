package server

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// maxWaitingBytes limits the writes that wait in the core for their turn: those of clients, and
// those of peers. Each connection can exceed it by one batch.
const maxWaitingBytes = 256 << 20

// valve stops the readers of connections that bring large writes, so that TCP stops their senders.
type valve struct {
	opened atomic.Pointer[chan struct{}] // nil while it is open
}

// adjust takes the bytes that wait. It is called with Daemon.mu held.
func (v *valve) adjust(waitingBytes int) {
	switch opened := v.opened.Load(); {
	case opened == nil && waitingBytes >= maxWaitingBytes:
		c := make(chan struct{})
		v.opened.Store(&c)
	case opened != nil && waitingBytes < maxWaitingBytes:
		v.opened.Store(nil)
		close(*opened)
	}
}

// pass waits until a batch may enter the core. No lock may be held.
func (v *valve) pass(ctx context.Context, batch []msgr.Frame) {
	opened := v.opened.Load()
	if opened == nil || !slices.ContainsFunc(batch, func(f msgr.Frame) bool { return len(f.Data) >= osd.LendBelow }) {
		return
	}
	select {
	case <-*opened:
	case <-ctx.Done():
	}
}

// pushBack has separate valves, because the clients' writes wait for messages of peers.
type pushBack struct{ clients, peers valve }

func (p *pushBack) adjust(b osd.Backlog) {
	p.clients.adjust(b.ClientBytes)
	p.peers.adjust(b.PeerBytes)
}

func (p *pushBack) pass(ctx context.Context, from wire.Instance, batch []msgr.Frame) {
	switch from.Kind {
	case wire.KindMDS: // its writes do not wait in the core
	case wire.KindOSD:
		p.peers.pass(ctx, batch)
	default:
		p.clients.pass(ctx, batch)
	}
}
