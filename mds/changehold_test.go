package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

func TestHeldChangeIsHiddenUntilItsAuthorHasAppliedIt(t *testing.T) {
	for name, end := range map[string]func(*world, *client, wire.Tid){
		"applied": func(_ *world, a *client, tid wire.Tid) { a.post(0, &wire.ChangeApplied{Tid: tid}) },
		"silent":  func(w *world, _ *client, _ wire.Tid) { w.tick(int64(wire.MaxChangeHold)) },
	} {
		w := newWorld(t, 1)
		a, b := w.client(), w.client()
		dir := a.mkdir(root, "d")
		a.create(dir, "f")
		bystander := a.create(dir, "g")
		rep := a.must(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: "f", Flags: wire.ReqHold})
		if !rep.Held {
			t.Fatalf("%s: the hold was not granted", name)
		}
		if got := b.lookup(dir, "g"); got != bystander {
			t.Errorf("%s: another name leads to %v", name, got)
		}
		lookup := b.ask(&wire.Request{Op: wire.OpLookup, Ino: dir, Name: "f"})
		listing := b.ask(&wire.Request{Op: wire.OpReaddir, Ino: dir, Max: 10})
		b.post(0, &wire.ChangeApplied{Tid: rep.Tid}) // only its author ends a hold
		w.quiet()
		if b.replies[lookup] != nil || b.replies[listing] != nil {
			t.Fatalf("%s: the change is shown during its hold", name)
		}
		end(w, a, rep.Tid)
		w.quiet()
		if b.replies[lookup] == nil || b.replies[listing] == nil {
			t.Fatalf("%s: the hold has not ended", name)
		}
		if b.replies[lookup].Errno != uint32(errno.ENOENT) || len(b.replies[listing].Entries) != 1 {
			t.Errorf("%s: the change is not shown", name)
		}
	}
}

func TestRefusedChangeIsNotHeld(t *testing.T) {
	w := newWorld(t, 1)
	a, b := w.client(), w.client()
	a.create(root, "f")
	if rep := a.do(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: "f", Flags: wire.ReqHold}); rep.Errno == 0 || rep.Held {
		t.Fatalf("errno %d, held %v", rep.Errno, rep.Held)
	}
	lookup := b.ask(&wire.Request{Op: wire.OpLookup, Ino: root, Name: "f"})
	w.quiet()
	if b.replies[lookup] == nil {
		t.Error("the lookup waits")
	}
}

func TestHeldRenameIsHiddenAtTheOtherRankToo(t *testing.T) {
	w := newPactWorld(t, 1, 2)
	w.file("d0/f")
	rename := w.rename("d0/f", "d1/f", 0)
	rename.Flags = wire.ReqHold
	rep := w.u.c[0].must(rename)
	other := w.v.c[1]
	lookup := other.ask(&wire.Request{Op: wire.OpLookup, Ino: w.d[1], Name: "f"})
	progress := func() {
		for i := 0; i < 2000 && other.replies[lookup] == nil; i++ {
			w.rk.progress()
		}
	}
	progress()
	if !rep.Held || other.replies[lookup] != nil {
		t.Fatalf("held %v, and the new name is answered with %+v", rep.Held, other.replies[lookup])
	}
	w.u.c[0].post(0, &wire.ChangeApplied{Tid: rep.Tid})
	progress()
	if other.replies[lookup] == nil || other.replies[lookup].Errno != 0 {
		t.Fatalf("after the hold, the new name is answered with %+v", other.replies[lookup])
	}
	w.sound("in the end")
}
