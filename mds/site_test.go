package mds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/waits"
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
			s.evicted(0)
			if !s.r.env.Active() {
				t.Fatalf("the rank is in %v", s.r.State())
			}
		}
	})
}

// openAll has the clients open a file at once.
func (s *site) openAll(clients []*client, name string, want caps.Bits) wire.Ino {
	s.all(clients, func(int) wire.Request {
		return wire.Request{Op: wire.OpCreate, Ino: root, Name: name, Mode: 0o644, Want: want}
	})
	return s.r.cache.Inode(root).Dir().Lookup(name).Ino()
}

// update sends an update that keeps the caps which the client has been shown.
func (c *client) update(ino wire.Ino, u wire.CapUpdate) {
	shown := c.caps[ino]
	u.Ino, u.CapID, u.Seq, u.Retained = ino, shown.ID, shown.Seq, shown.Pending
	if u.Dirty != 0 {
		c.tid++
		u.FlushTid = c.tid
	}
	c.post(0, &u)
}

// wantAll has all clients want the given caps of a file in their answers to revokes.
func (s *site) wantAll(ino wire.Ino, want func(i int) (caps.Bits, *caps.Region)) {
	for i, c := range s.clients {
		c.amend = func(u *wire.CapUpdate) {
			if u.Ino == ino {
				u.Wanted, u.Claim = want(i)
			}
		}
	}
}

func TestCheckpointGrowsLinearly(t *testing.T) {
	const partBytes = 1 << 20
	growsLinearly(t, func(s *site) func() {
		ino := s.clients[0].create(root, "checkpoint")
		// The opens wait while all clients give up what a lookup has brought.
		s.all(s.clients, func(int) wire.Request { return wire.Request{Op: wire.OpLookup, Ino: root, Name: "checkpoint"} })
		part := func(i int) *caps.Region {
			return &caps.Region{Ranges: []caps.Range{{Off: uint64(i) * partBytes, End: uint64(i)*partBytes + 1}}}
		}
		return func() {
			s.wantAll(ino, func(int) (caps.Bits, *caps.Region) { return wW | wR, nil })
			s.all(s.clients, func(int) wire.Request { return wire.Request{Op: wire.OpOpen, Ino: ino, Want: wW | wR} })
			s.wantAll(ino, func(i int) (caps.Bits, *caps.Region) { return wW | wR, part(i) })
			for i, c := range s.clients {
				c.update(ino, wire.CapUpdate{Wanted: wW | wR, Claim: part(i), WantMax: uint64(i+1) * partBytes})
			}
			s.drain()
			for i, c := range s.clients {
				if shown := c.caps[ino]; !shown.Pending.Has(caps.FileWr) || !shown.Region.Contains(part(i)) {
					t.Fatalf("client %d has %+v", i, shown)
				}
			}
			s.wantAll(ino, func(int) (caps.Bits, *caps.Region) { return 0, nil })
			for i, c := range s.clients {
				c.update(ino, wire.CapUpdate{Dirty: caps.FileWr, Set: wire.SetSize, TruncSeq: s.r.cache.Inode(ino).Rec.TruncSeq,
					Attr: wire.SetAttr{Size: uint64(i+1) * partBytes}})
			}
			s.drain()
			if size := s.clients[0].stat(ino).Size; size != uint64(len(s.clients))*partBytes {
				t.Errorf("the file has %d bytes", size)
			}
			s.evicted(0)
		}
	})
}

func TestCreatingOneFileGrowsLinearly(t *testing.T) {
	growsLinearly(t, func(s *site) func() {
		return func() {
			for _, c := range s.clients {
				c.amend = func(u *wire.CapUpdate) { u.Wanted = wW }
			}
			s.openAll(s.clients, "checkpoint", wW)
			s.evicted(0)
		}
	})
}

// Half of the clients have lost power with caps on a file, which the other half want to change.
func TestDescribingWaitsGrowsLinearly(t *testing.T) {
	for name, request := range map[string]wire.Request{
		"open":  {Op: wire.OpOpen, Want: wW},
		"chmod": {Op: wire.OpSetattr, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600}},
	} {
		t.Run(name, func(t *testing.T) {
			growsLinearly(t, func(s *site) func() {
				dead, waiting := s.clients[:len(s.clients)/2], s.clients[len(s.clients)/2:]
				request.Ino = s.openAll(dead, "input", wR)
				for _, c := range dead {
					c.passive = true
				}
				for _, c := range waiting {
					own := request
					c.ask(&own)
				}
				s.drain()
				return func() {
					s.r.env.BeginStep()
					s.r.FindSlow(s.now+5e9, 1e9)
					s.r.LongWaits()
					first := s.r.Why()[0]
					s.work += s.r.env.StepWork()
					if want := fmt.Sprintf("other clients (%d)", len(dead)-waits.MaxNamed); !slices.Contains(first.For, want) {
						t.Errorf("the first request waits for %q", first.For)
					}
				}
			})
		})
	}
}

// growAll has all clients open a file, and ask one after the other for a range that covers their own
// object. It returns the journal entries that the ranges have cost.
func (s *site) growAll() (ino wire.Ino, entries uint64) {
	for _, c := range s.clients {
		c.amend = func(u *wire.CapUpdate) { u.Wanted = wW }
	}
	ino = s.openAll(s.clients, "checkpoint", wW)
	before := s.r.env.Counts.Entries
	for i, c := range s.clients {
		end := uint64(i+1) * uint64(s.r.cache.Inode(ino).Rec.ObjectSize)
		c.update(ino, wire.CapUpdate{Wanted: wW, WantMax: end})
		s.drain()
		if shown := c.caps[ino]; shown.MaxSize < end {
			s.t.Fatalf("client %d has %+v, and wants to write up to %d", i, shown, end)
		}
	}
	return ino, s.r.env.Counts.Entries - before
}

func TestWritersOfOneFileShareJournalEntries(t *testing.T) {
	s := newSite(t, checkedClients)
	ino, entries := s.growAll()
	if entries > 10 {
		t.Errorf("the growth of %d ranges has cost %d entries", len(s.clients), entries)
	}
	before := s.r.env.Counts.Entries
	for _, c := range s.clients[1:] {
		c.drop(ino)
	}
	s.drain()
	s.tick(1e9)
	s.drain()
	if entries, left := s.r.env.Counts.Entries-before, s.r.cache.Inode(ino).Rec.Ranges; entries > 2 || len(left) != 1 {
		t.Errorf("the release of the caps has cost %d entries, and left the ranges %v", entries, left)
	}
}

// The last writer's range has grown with that of another writer. It dies with the rank.
func TestASharedGrowthOfRangesSurvivesAFailover(t *testing.T) {
	s := newSite(t, checkedClients)
	ino, _ := s.growAll()
	rec, last := s.r.cache.Inode(ino).Rec, len(s.clients)-1
	s.write(wire.DataObject(rec.Pool, ino, uint64(last)), 0, []byte("data"))
	s.clients[last].gone = true
	s.clients = s.clients[:last]
	s.awaitReconnects()
	for _, c := range s.clients {
		c.reconnect()
	}
	s.drain()
	s.renewFor(15e9, s.clients)
	s.evicted(1)
	if size, want := s.clients[0].stat(ino).Size, uint64(last)*uint64(rec.ObjectSize)+4; size != want {
		t.Errorf("the file has %d bytes, want %d", size, want)
	}
}

// renewFor lets time pass, in which the given clients renew their sessions every second. Each renewal
// comes with a tick.
func (s *site) renewFor(ns int64, clients []*client) {
	for end := s.now + ns; s.now < end; {
		for _, c := range clients {
			c.post(0, &wire.Renew{})
			s.tick(1e9 / int64(len(clients)))
			s.drain()
		}
	}
}

// The nodes of a rack fall silent one after the other, with caps that the others want.
func TestLosingARackGrowsLinearly(t *testing.T) {
	growsLinearly(t, func(s *site) func() {
		rack, others := s.clients[:len(s.clients)/10], s.clients[len(s.clients)/10:]
		for _, c := range rack {
			c.amend = func(u *wire.CapUpdate) { u.Wanted = wW }
		}
		ino := s.openAll(rack, "checkpoint", wW)
		s.renewFor(1e9, s.clients)
		for _, c := range rack {
			c.passive = true
		}
		return func() {
			tid := others[0].ask(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll})
			s.renewFor(15e9, others)
			others[0].wait(tid)
			s.evicted(uint64(len(rack)))
		}
	})
}

func TestQueueForOneLockGrowsLinearly(t *testing.T) {
	growsLinearly(t, func(s *site) func() {
		ino := s.openAll(s.clients, "lock", wR)
		setlk := func(c *client, kind wire.LockType) wire.Tid {
			return c.ask(&wire.Request{Op: wire.OpSetlk, Ino: ino, Lock: wire.FileLock{Type: kind, Flock: true, Owner: 1, Wait: true}})
		}
		return func() {
			var tids []wire.Tid
			for _, c := range s.clients {
				tids = append(tids, setlk(c, wire.LockWrite))
			}
			for i, c := range s.clients {
				s.drain()
				if rep := c.replies[tids[i]]; rep == nil || rep.Errno != 0 {
					t.Fatalf("client %d is next, and has the reply %+v", i, rep)
				}
				setlk(c, wire.LockUnlock)
			}
			s.drain()
		}
	})
}
