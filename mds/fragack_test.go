package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A client gives up a name of a directory in which fragments are just about to be joined, or that is about to be divided:
// who waits for it goes on at once.
func TestALeaseComesBackWhileNamesAreAboutToMove(t *testing.T) {
	w := newWorld(t, 1)
	w.r.cfg.DirSplit, w.r.cfg.DirMerge = 6, 0
	a, b := w.client(), w.client()
	d := a.mkdir(root, "d")
	for i := range 4 {
		a.create(d, fmt.Sprint("f", i))
	}
	b.stat(d)
	for i := range 8 {
		b.create(d, fmt.Sprint("g", i)) // both change names here, so nobody keeps the whole listing
	}
	w.quiet()
	in := w.r.cache.Inode(d)
	for w.moving(in.Dir()) {
		w.tick(1e6)
		w.quiet()
	}
	if a.must(&wire.Request{Op: wire.OpLookup, Ino: d, Name: "g3"}).Lease == nil {
		t.Fatal("no lease")
	}
	a.passive = true
	tid := b.ask(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "g3"})
	w.quiet()
	var ask *wire.LeaseRevoke
	for _, m := range a.msgs {
		if m, ok := m.(*wire.LeaseRevoke); ok && m.Name == "g3" {
			ask = m
		}
	}
	if ask == nil || b.replies[tid] != nil {
		t.Fatal("nobody asked for the lease")
	}
	w.r.cfg.DirMerge = 100
	b.ask(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "g4"})
	for i := 0; !w.moving(in.Dir()); i++ {
		if i == 1000 || !w.progress() {
			t.Fatal("no fragments are joined")
		}
	}
	if w.moveReady(in.Dir()) {
		t.Fatal("too late")
	}
	a.passive = false
	w.step(Event{Kind: FromSession, Session: a.key, Msg: &wire.LeaseAck{Dir: d, Name: "g3", Seq: ask.Seq}})
	w.quiet()
	if b.replies[tid] == nil {
		t.Fatalf("it was not heard\n%s", w.dump())
	}
}
