package server

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mds/internal/fairshare"
)

// gateHalfLifeNs is short, because a new flood has precedence over an old one for about that long.
const gateHalfLifeNs = 20e6

// gate lets one client at a time into the rank: the one that has lately spent least time there. A
// much lighter client waits only for the current message of a flood, not for its whole batch.
type gate struct {
	start   time.Time
	waiting atomic.Int32 // len(queue)

	mu       sync.Mutex // guards the fields below
	ledger   fairshare.Ledger
	accounts map[mds.SessionKey]*fairshare.Account // of the open connections
	holder   *fairshare.Account                    // nil: the gate is free
	since    int64                                 // up to when the holder has been charged
	queue    []*gateWaiter                         // lightest first; at most one per connection
}

type gateWaiter struct {
	account *fairshare.Account
	use     fairshare.Account // when it began to wait
	since   int64
	wake    chan struct{}
	// A free gate goes to whoever comes first, so that it is not idle while a goroutine wakes up. A
	// waiter that has lost that race once is handed the gate.
	overtaken, admitted bool
}

func newGate() *gate {
	return &gate{start: time.Now(), ledger: fairshare.Ledger{HalfLifeNs: gateHalfLifeNs},
		accounts: map[mds.SessionKey]*fairshare.Account{}}
}

// now is cheaper to read than the clock of leases.
func (g *gate) now() int64 { return int64(time.Since(g.start)) }

// enter returns when it is the client's turn. leave must follow.
func (g *gate) enter(client mds.SessionKey) {
	g.mu.Lock()
	defer g.mu.Unlock()
	a := g.accounts[client]
	if a == nil {
		a = &fairshare.Account{}
		g.accounts[client] = a
	}
	if g.holder != nil || g.lighterWaits(a) {
		g.wait(a)
	}
	g.holder, g.since = a, g.now()
}

func (g *gate) lighterWaits(a *fairshare.Account) bool {
	return len(g.queue) > 0 && g.queue[0].use.MuchLighter(*a)
}

func (g *gate) wait(a *fairshare.Account) {
	w := &gateWaiter{account: a, use: *a, since: g.now(), wake: make(chan struct{}, 1)}
	i, _ := slices.BinarySearchFunc(g.queue, w, func(other, w *gateWaiter) int {
		if w.use.Compare(other.use) < 0 {
			return 1
		}
		return -1 // behind its equals
	})
	g.queue = slices.Insert(g.queue, i, w)
	g.waiting.Add(1)
	for ; ; w.overtaken = true {
		g.mu.Unlock()
		<-w.wake
		g.mu.Lock()
		if w.admitted || g.holder == nil {
			break
		}
	}
	i = slices.Index(g.queue, w)
	g.queue = slices.Delete(g.queue, i, i+1)
	g.waiting.Add(-1)
}

// longestWaitNs returns how long the earliest of the waiting clients has waited.
func (g *gate) longestWaitNs() (longest int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.now()
	for _, w := range g.queue {
		longest = max(longest, now-w.since)
	}
	return longest
}

func (g *gate) charge() {
	now := g.now()
	g.ledger.Charge(g.holder, now, float64(max(now-g.since, 1)))
	g.since = now
}

// contended reports whether the holder should leave for a much lighter client.
func (g *gate) contended() bool {
	if g.waiting.Load() == 0 {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.charge()
	return g.lighterWaits(g.holder)
}

func (g *gate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.charge()
	g.holder = nil
	if len(g.queue) == 0 {
		return
	}
	w := g.queue[0]
	if w.overtaken {
		w.admitted, g.holder = true, w.account
	}
	select {
	case w.wake <- struct{}{}:
	default: // it has yet to see the last one
	}
}

// serve calls step for the messages 0 to n-1 of a client, or for fewer if it has to give way. It
// returns how many it has served. begin and end enclose the steps. begin may refuse them all, and
// step may ask for a pause.
func (g *gate) serve(client mds.SessionKey, n int, begin func() bool, step func(i int) (pause bool), end func()) (served int) {
	g.enter(client)
	defer g.leave()
	defer end()
	if !begin() {
		return n
	}
	for pause := false; served < n && !pause; served++ {
		pause = step(served) || served+1 < n && g.contended()
	}
	return served
}

// forget drops the account of a connection that has ended.
func (g *gate) forget(client mds.SessionKey) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.accounts, client)
}
