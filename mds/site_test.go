package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A site is a world with many clients. Its events happen in order, because a draw among all that may
// happen would cost more than the rank does.
type site struct {
	*world
}

// checkedClients is the size up to which a site checks the rank's invariants after each step.
const checkedClients = 100

func newSite(t *testing.T, clients int) *site {
	s := &site{world: newWorld(t, 1)}
	s.cfg.SegmentBytes, s.cfg.MaxSegments, s.cfg.LogLevel = 0, 0, LogError
	s.cfg.Check = clients <= checkedClients
	s.quiet()
	s.crash()
	s.restart()
	for range clients {
		s.client()
	}
	return s
}

// drain ends all that is under way.
func (s *site) drain() {
	for {
		switch {
		case len(s.inbox) > 0:
			ev := s.inbox[0]
			s.inbox = s.inbox[1:]
			s.step(ev)
		case len(s.writes) > 0:
			s.endWrite(0)
		case len(s.ops) > 0:
			s.endOp(0)
		case s.r.eff.NextTick != 0 && s.r.eff.NextTick <= s.now+1e6:
			s.tick(1e6)
		default:
			return
		}
	}
}

// all sends a request of each client at once, and waits until all have succeeded.
func (s *site) all(clients []*client, request func(i int) wire.Request) {
	s.t.Helper()
	tids := make([]wire.Tid, len(clients))
	for i, c := range clients {
		m := request(i)
		tids[i] = c.ask(&m)
	}
	s.drain()
	for i, c := range clients {
		if rep := c.wait(tids[i]); rep.Errno != 0 {
			s.t.Fatalf("client %d: errno %d", i, rep.Errno)
		}
	}
	s.drain()
}

// cost is what a rank counts, and the messages that it sends.
type cost struct{ work, messages int }

func (s *site) costOf(event func()) cost {
	total := func() cost {
		c := cost{work: s.work}
		for _, client := range s.clients {
			c.messages += len(client.msgs)
		}
		return c
	}
	before := total()
	event()
	after := total()
	return cost{after.work - before.work, after.messages - before.messages}
}

// growsLinearly fails if ten times the clients cost over 15 times as much. prepare sets a site up,
// and returns the event to measure.
func growsLinearly(t *testing.T, prepare func(*site) (event func())) {
	t.Helper()
	measure := func(clients int) cost {
		s := newSite(t, clients)
		return s.costOf(prepare(s))
	}
	small, large := measure(checkedClients), measure(10*checkedClients)
	t.Logf("%d clients cost %+v, and ten times as many %+v", checkedClients, small, large)
	if small.work == 0 || large.work > 15*small.work || large.messages > 15*small.messages {
		t.Error("the cost grows faster than the clients")
	}
}

func TestFailoverGrowsLinearly(t *testing.T) {
	growsLinearly(t, func(s *site) func() {
		dir := s.clients[0].mkdir(root, "job")
		s.clients[0].create(dir, "input")
		s.all(s.clients, func(int) wire.Request { return wire.Request{Op: wire.OpLookup, Ino: root, Name: "job"} })
		s.all(s.clients, func(int) wire.Request { return wire.Request{Op: wire.OpLookup, Ino: dir, Name: "input"} })
		return func() {
			s.awaitReconnects()
			for _, c := range s.clients {
				c.reconnect()
			}
			s.drain()
			s.tick(8e9) // each client's next message ends an absence
			for _, c := range s.clients {
				c.post(0, &wire.Renew{})
			}
			s.drain()
			if s.evicted(0); !s.r.env.Active() {
				t.Fatalf("the rank is in %v", s.r.State())
			}
		}
	})
}
