package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// silentWorld has a client that caches a file, and has been marked as silent.
func silentWorld(t *testing.T) (w *capWorld, silent *capClient) {
	w = newCapWorld(t)
	silent = w.client("c1")
	silent.create("f", wR)
	silent.mute = true
	w.pass(w.r.sessions.Times.Silence() + 1e9)
	return w, silent
}

// quietAfterFailover starts a successor at which no client reconnects.
func (w *capWorld) quietAfterFailover(epoch wire.Epoch) bool {
	w.t.Helper()
	for _, c := range w.order {
		c.mute, c.deaf = true, true
	}
	w.boot(false, epoch)
	w.pass(6e9)
	if w.state != clustermap.RankActive {
		w.t.Fatalf("the successor is in state %v", w.state)
	}
	return w.r.sessions.Quiet()
}

func TestSuccessorWaitsOnlyForClientsThatMayCache(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*capWorld, *capClient)
		quiet  bool
	}{
		"marked":                {func(*capWorld, *capClient) {}, false},
		"marked in a head":      {func(w *capWorld, _ *capClient) { w.step(Event{Kind: Stop}) }, false},
		"marked, then returned": {func(_ *capWorld, c *capClient) { c.send(0, &wire.Renew{Seq: 1}) }, true},
		// That holder may be of version 0.5.0, and have renewed the session.
		"marked, then a holder that wrote nothing": {func(w *capWorld, _ *capClient) {
			w.slowDisk = true
			w.boot(false, 6)
			w.slowDisk = false
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, silent := silentWorld(t)
			c.before(w, silent)
			if quiet := w.quietAfterFailover(7); quiet != c.quiet {
				t.Errorf("quiet period: %v, want %v", quiet, c.quiet)
			}
		})
	}
}

// The acknowledgement lets the client cache again, so a successor must no longer find the mark (K5).
func TestRenewalOfAMarkedSessionWaitsForTheJournal(t *testing.T) {
	w, silent := silentWorld(t)
	acks := 0
	w.spy.toClient = func(_ *capClient, _ wire.Tid, m wire.Message) {
		if m.WireType() == wire.TRenewAck {
			acks++
		}
	}
	w.slowDisk = true
	silent.send(0, &wire.Renew{Seq: 1})
	early := acks
	w.slowDisk = false
	w.run()
	if early != 0 || acks != 1 {
		t.Errorf("%d acknowledgements before the journal write, and %d after", early, acks)
	}
}

func TestClientThatLosesItsKeyBeforeItReconnectsMayStillCache(t *testing.T) {
	w := newCapWorld(t)
	c := w.client("c1")
	c.create("f", wR)
	c.mute, c.deaf = true, true
	w.boot(false, 6)
	w.step(Event{Kind: SessionDenied, Session: c.key})
	w.pass(w.r.sessions.Times.Silence() - 1e9)
	if w.state != clustermap.RankActive || !w.r.sessions.Quiet() {
		t.Fatalf("state %v without a quiet period", w.state)
	}
	w.pass(2e9 + w.r.sessions.Times.Grace)
	if w.r.sessions.Quiet() {
		t.Error("the quiet period does not end")
	}
}

// A rank without its lease may have been cut off itself, so it gives its clients R to be heard again (K6).
func TestSilenceDoesNotCountWhileTheRankHasNoLease(t *testing.T) {
	w := newCapWorld(t)
	writer, reader := w.client("c1"), w.client("c2")
	ino := writer.create("f", wW)
	writer.mute = true
	w.pass(60e9)
	w.step(Event{Kind: Tick, Muted: true})
	reader.request(wire.Request{Op: wire.OpOpen, Ino: ino, Want: wR})
	w.pass(w.r.sessions.Times.Revoke - 1e9)
	early := len(w.blocks)
	w.pass(2e9)
	if early != 0 || len(w.blocks) != 1 {
		t.Errorf("%d fences before R, and %d after", early, len(w.blocks))
	}
}
