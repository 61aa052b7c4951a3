package auth

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/msgr"
)

// relayAfter is how long a request for the leader waits for a direct answer before it is also relayed.
const relayAfter = time.Second

// Transport returns the network below TLS.
func Transport(network msgr.Network) msgr.Network {
	if n, ok := network.(*Network); ok {
		return n.inner
	}
	return network
}

// Over returns a network that authenticates like n, on the streams of another transport. monc calls it.
func (n *Network) Over(transport msgr.Network) msgr.Network {
	other := *n
	other.inner = transport
	return &other
}

// askLeader is ask for a request that followers cannot answer, and that may arrive twice. If the leader
// does not answer, it asks the followers to relay the request.
func (r *renewer) askLeader(ctx context.Context, req request) (verdict, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	relayed := make(chan verdict, 1) // closed without a verdict after a failure; the direct one is reported
	go func() {
		defer close(relayed)
		select {
		case <-ctx.Done():
			return
		case <-time.After(relayAfter):
		}
		if v, err := askMonitors(ctx, r.relayed, r.addrs(), r.dialler(r.all()), req); err == nil {
			relayed <- v
			cancel()
		}
	}()
	v, err := r.ask(ctx, req)
	if err != nil && !msgr.AuthFailed(err) {
		if v, ok := <-relayed; ok {
			return v, nil
		}
	}
	return v, err
}
