package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// fallBehind lets ns pass, during which the rank reads no message. Its ticks tell it so.
func (w *world) fallBehind(ns int64) {
	for lag := int64(1e9); lag <= ns; lag += 1e9 {
		w.now += 1e9
		w.step(Event{Kind: Tick, LagNs: lag})
	}
}

// awaitReconnects replaces the rank, and returns when its successor has opened the window.
func (w *world) awaitReconnects() {
	w.crash()
	w.nextLife()
	w.until("reconnect", func() bool { return w.r.State() == clustermap.RankReconnect })
}

func (w *world) evicted(want uint64) {
	w.t.Helper()
	if n := w.r.sessions.Evictions(); n != want {
		w.t.Fatalf("%d clients are evicted, want %d", n, want)
	}
}

func TestReconnectThatWaitsForTheRankIsInTime(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	w.awaitReconnects()
	c.reconnect()
	w.fallBehind(20e9)
	w.until("the rank is active", w.r.env.Active)
	w.evicted(0)
}

func TestAnswerThatWaitsForTheRankIsInTime(t *testing.T) {
	w := newWorld(t, 1)
	writer, reader := w.client(), w.client()
	ino := writer.must(&wire.Request{Op: wire.OpCreate, Ino: root, Name: "f", Mode: 0o644, Want: wW}).Target.Ino
	w.quiet()
	tid := reader.ask(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll})
	w.until("a revoke", func() bool { return w.r.cache.Inode(ino).Caps.Get(uint64(writer.key)).Revoking() })
	w.fallBehind(40e9)
	reader.wait(tid)
	w.evicted(0)
}

func TestRankThatIsAlwaysBehindStillEvicts(t *testing.T) {
	const lagNs = 2e9
	w := newWorld(t, 1)
	w.client()
	w.awaitReconnects()
	for seconds := range 7 {
		w.evicted(uint64(seconds / 5)) // the window's 3 s, and the lag
		w.now += 1e9
		w.step(Event{Kind: Tick, LagNs: lagNs})
	}
}

// The first clients cannot renew while the rank waits for the last ones.
func TestWindowStaysOpenWhileALargeSiteReturns(t *testing.T) {
	s := newSite(t, 1000)
	s.awaitReconnects()
	for _, c := range s.clients {
		s.tick(40e6)
		c.reconnect()
		s.drain()
	}
	s.tick(1e6)
	s.evicted(0)
	if first := s.r.sessions.All()[0]; !s.r.env.Active() || !first.Reachable() {
		t.Errorf("the rank is in %v, and the first session is %v", s.r.State(), first.State())
	}
}

func TestLoopingClientDoesNotHoldTheWindowOpen(t *testing.T) {
	s := newSite(t, 101)
	s.awaitReconnects()
	for _, c := range s.clients[1:] {
		c.reconnect()
	}
	for range 400 { // 16 s
		c := s.clients[0]
		c.post(0, &wire.Reconnect{Instance: c.inst})
		s.drain()
		s.step(Event{Kind: SessionGone, Session: c.key})
		s.tick(40e6)
	}
	s.evicted(1)
}
