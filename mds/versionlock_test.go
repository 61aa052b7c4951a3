package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestVersionLocksShowInLocksAndWhy(t *testing.T) {
	w := newPactWorld(t, 1, 2)
	w.dir("d0/e")
	w.dir("d1/f")
	replaced, r, c := w.ino["d1/f"], w.rk.w[1].r, w.u.c[1]
	w.rk.rest()
	arrive := w.undelivered("wire.Decided at mds.1")
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "e", NewDir: w.d[1], NewName: "f"})
	tid := c.ask(&wire.Request{Op: wire.OpSetattr, Ino: replaced, Set: wire.SetMode})
	for range 300 {
		w.rk.progress()
	}
	const blocker = "mds rank 0 to decide about the rename"
	if !slices.ContainsFunc(r.Why(), func(x Wait) bool {
		return strings.Contains(x.Lock, "iversion") && strings.Contains(fmt.Sprint(x.For), blocker)
	}) {
		t.Errorf("why: %+v", r.Why())
	}
	info, err := r.DumpLocks(replaced.String())
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(info.Locks, func(l LockInfo) bool {
		return strings.Contains(fmt.Sprint(l.Info), "iversion") && strings.Contains(fmt.Sprint(l.For), blocker)
	}) {
		t.Errorf("locks: %+v", info.Locks)
	}
	arrive()
	if c.wait(tid).Errno != 0 {
		t.Error("the chmod failed")
	}
	w.rk.crash = nil
	w.sound("in the end")
}
