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
	w.file("d1/f")
	file, r, c := w.ino["d1/f"], w.rk.w[1].r, w.u.c[1]
	w.rk.rest()
	arrive := w.undelivered("wire.Decided at mds.1")
	w.must(&wire.Request{Op: wire.OpLink, Ino: w.d[0], Name: "g", Other: file})
	tid := c.ask(&wire.Request{Op: wire.OpSetattr, Ino: file, Set: wire.SetMode})
	for range 300 {
		w.rk.progress()
	}
	const blocker = "mds rank 0 to decide about the link"
	if !slices.ContainsFunc(r.Why(), func(x Wait) bool {
		return strings.Contains(x.Lock, "iversion") && strings.Contains(fmt.Sprint(x.For), blocker)
	}) {
		t.Errorf("why: %+v", r.Why())
	}
	info, err := r.DumpLocks(file.String())
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(info.Locks, func(l LockInfo) bool {
		return strings.Contains(fmt.Sprint(l.Info), "iversion") && strings.Contains(fmt.Sprint(l.For), blocker)
	}) {
		t.Errorf("locks: %+v", info.Locks)
	}
	if arrive(); c.wait(tid).Errno != 0 {
		t.Error("the chmod failed")
	}
	w.rk.crash = nil
	w.sound("in the end")
}
