package monc

import (
	"context"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	doubtAfter  = 500 * time.Millisecond // without an answer to a ping
	seekEvery   = 200 * time.Millisecond
	directEvery = 30 * time.Second // how often a relayed client tries to reach the leader itself
)

// search describes one search for a route to the leader.
type search struct {
	tries func(route) bool // asked before each attempt
	lasts func() bool      // whether to go on once each route has had its turn; nil: no
}

// whileSilent searches for as long as a connection brings nothing. That connection stays meanwhile, since
// the monitor may only be slow. A slow leader must not get further streams from all its peers, so the
// routes that end at the same monitor are tried only if the network may be at fault.
func (c *Client) whileSilent(current route, life *pulse) search {
	return search{lasts: life.silent, tries: func(r route) bool {
		otherMonitor := !r.relayed && r != current
		return life.silent() && (otherMonitor || current.relayed || life.conn.Stalled())
	}}
}

// around searches once for a route that avoids a monitor.
func around(addr string) search {
	return search{tries: func(r route) bool { return r.addr != addr }}
}

// direct searches once for a route without a relay.
func direct() search {
	return search{tries: func(r route) bool { return !r.relayed }}
}

// seek tries all routes at once, so that a silent monitor delays nothing. It returns the first on which
// a leader answers, or none.
func (c *Client) seek(ctx context.Context, s search) route {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	routes := c.routes()
	found := make(chan route, len(routes))
	var firstTurns, workers sync.WaitGroup
	firstTurns.Add(len(routes))
	for _, r := range routes {
		workers.Go(func() {
			hadTurn := sync.OnceFunc(firstTurns.Done)
			defer hadTurn()
			if r.relayed && s.tries(r) && !pause(ctx) { // direct routes get a head start
				return
			}
			for !s.tries(r) || !c.leads(ctx, r) {
				hadTurn()
				if !pause(ctx) {
					return
				}
			}
			found <- r
			cancel()
		})
	}
	firstTurns.Wait()
	for s.lasts != nil && s.lasts() {
		if !pause(ctx) {
			break
		}
	}
	cancel()
	workers.Wait()
	close(found)
	return <-found
}

// pause separates two attempts. It reports false if ctx has ended.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(seekEvery):
		return true
	}
}

func (c *Client) leads(ctx context.Context, r route) bool {
	ctx, cancel := context.WithTimeout(ctx, r.timeout())
	defer cancel()
	caller, err := msgr.DialCaller(ctx, c.network(r), r.addr, c.cfg.Self, nil)
	if err != nil {
		return false
	}
	defer caller.Close()
	reply, _, err := caller.Call(ctx, askForNoMaps())
	if no, ok := reply.(*wire.MonNotLeader); ok {
		c.mu.Lock()
		c.leaderless = no.Leader == ""
		c.mu.Unlock()
	}
	maps, serves := reply.(*wire.MonMaps)
	return err == nil && serves && c.accepts(r.addr, maps)
}
