package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// A create that was answered early shares its journal write with what comes within LingerNs;
// the first effect that rests on it ends the waiting at once, and time ends it in any case.
func TestEarlyUpdatesShareAWriteUntilSomebodyWaits(t *testing.T) {
	w := newWorld(t, 9)
	a, b := w.client(), w.client()
	a.create(root, "first") // revokes the caps that b got with its session
	w.quiet()
	w.r.cfg.LingerNs = 1e9 // a step of this world takes a microsecond
	queued := func() bool { return w.r.log.End() > w.r.log.Durable() }

	a.create(root, "x")
	w.quiet()
	if !queued() || w.r.eff.NextTick > w.r.log.LastWrite()+1e9 {
		t.Fatal("a create that nobody waits for was written by itself, or is forgotten")
	}
	look := b.ask(&wire.Request{Op: wire.OpLookup, Ino: root, Name: "x"})
	w.quiet() // time stands still
	if b.replies[look] == nil || queued() {
		t.Fatal("another client waits for the create, and it is not written")
	}

	a.create(root, "y")
	w.quiet()
	if !queued() {
		t.Fatal("written at once")
	}
	w.now += 1e9
	w.step(Event{Kind: Tick})
	w.quiet()
	if queued() || w.r.log.Durable() != w.r.log.End() {
		t.Fatal("time passed, and it is not written")
	}
}

func TestRequestsOfOneBatchShareAWrite(t *testing.T) {
	w := newWorld(t, 9)
	a := w.client()
	a.create(root, "first")
	w.quiet()
	for i, name := range []string{"x", "y", "z"} {
		a.ask(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: name, Mode: 0o755})
		ev := w.inbox[0]
		w.inbox, ev.More = w.inbox[1:], i < 2
		w.step(ev)
	}
	if len(w.writes) != 1 || w.writes[0].Off+journal.Pos(len(w.writes[0].Bytes)) < w.r.log.End() {
		t.Errorf("%d writes, which do not hold all three entries", len(w.writes))
	}
}

func TestDeferredUpdatesAreWrittenWhenTheClientWaits(t *testing.T) {
	w := newWorld(t, 9)
	a := w.client()
	w.quiet()
	w.r.cfg.LingerNs = 1e8
	for _, s := range w.r.sessions.All() {
		s.Features |= wire.ClientAwaitingSafe
	}
	queuedAfter := func(ns int64) bool {
		w.now += ns
		w.step(Event{Kind: Tick})
		w.quiet()
		return w.r.log.End() > w.r.log.Durable()
	}

	if a.create(root, "x"); !queuedAfter(2e8) {
		t.Fatal("written after the short time")
	}
	if a.post(0, &wire.AwaitingSafe{}); queuedAfter(0) {
		t.Fatal("the client waits, and it is not written")
	}
	if a.create(root, "y"); queuedAfter(1e9) {
		t.Fatal("not written after the long time")
	}
}

func TestChangeThatRevokedACapIsWrittenAtOnce(t *testing.T) {
	w := newWorld(t, 9)
	a, b := w.client(), w.client()
	watched, unwatched := a.mkdir(root, "watched"), a.mkdir(root, "unwatched")
	b.list(watched)
	w.quiet()
	w.r.cfg.LingerNs = 1e9
	for _, dir := range []wire.Ino{unwatched, watched} {
		a.create(dir, "f")
		w.quiet()
		if written := w.r.log.End() == w.r.log.Durable(); written != (dir == watched) {
			t.Errorf("watched %v: written %v", dir == watched, written)
		}
	}
}
