package admin

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/msgr"
)

// Limits of a Pool's unused connections.
const (
	maxIdle   = 4 // to one address
	idleLimit = 20 * time.Second
)

// Pool keeps connections for a tool that asks the same daemons again and again: a TLS handshake
// costs a daemon more than most commands. The zero value is ready, and nil keeps nothing.
type Pool struct {
	mu   sync.Mutex
	idle map[string][]*remote
}

// Call is CallRemote. All calls must have the same network and self. A command may run twice if
// its connection breaks, so it must be one that changes nothing.
func (p *Pool) Call(ctx context.Context, network msgr.Network, addr string, self msgr.Peer, cmd string, args []string) (json.RawMessage, error) {
	if p == nil {
		return CallRemote(ctx, network, addr, self, cmd, args)
	}
	if r := p.take(addr, nil); r != nil {
		value, err := r.call(ctx, cmd, args)
		if p.put(addr, r) || ctx.Err() != nil {
			return value, err
		}
	}
	r, err := dialRemote(ctx, network, addr, self)
	if err != nil {
		return nil, err
	}
	defer p.put(addr, r)
	return r.call(ctx, cmd, args)
}

// take removes an idle connection from the pool: the one given, or else the newest. It returns nil
// if there is none.
func (p *Pool) take(addr string, which *remote) *remote {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := len(p.idle[addr]) - 1
	if which != nil {
		i = slices.Index(p.idle[addr], which)
	}
	if i < 0 {
		return nil
	}
	r := p.idle[addr][i]
	r.expiry.Stop()
	if p.idle[addr] = slices.Delete(p.idle[addr], i, i+1); len(p.idle[addr]) == 0 {
		delete(p.idle, addr)
	}
	return r
}

// put keeps or closes a connection, and reports whether its last command was answered.
func (p *Pool) put(addr string, r *remote) (answered bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !r.answered || len(p.idle[addr]) == maxIdle {
		go r.conn.Close()
		return r.answered
	}
	if p.idle == nil {
		p.idle = map[string][]*remote{}
	}
	p.idle[addr] = append(p.idle[addr], r)
	r.expiry = time.AfterFunc(idleLimit, func() {
		if p.take(addr, r) != nil {
			r.conn.Close()
		}
	})
	return true
}
