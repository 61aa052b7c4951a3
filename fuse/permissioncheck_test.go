package fuse_test

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// N7: a stat of d/name checks the permissions of d. Asking the rank for all of d would take Fs from
// under the hosts that create files there.
func TestN7AStatDoesNotStatItsDirectory(t *testing.T) {
	m := mount(t)
	stack, err := os.ReadFile("/proc/self/stack")
	showsStacks := err == nil && bytes.Contains(stack, []byte("+0x"))
	d := uncovered(t, m)
	asksRank := func(path string) bool {
		ino(t, m.path("d"))
		acked(t, "Fs", m.rank.Revoke(d, caps.FileShared))
		before := fuse.Ops()["GETATTR"]
		release := m.rank.HoldOp(wire.OpGetattr)
		done := make(chan error, 1)
		go func() {
			_, err := os.Stat(m.path("d") + path)
			done <- err
		}()
		testkit.Await(t, "the stat ends or asks the rank", func() bool { return len(done) > 0 || m.rank.Held(wire.OpGetattr) > 0 })
		asked := len(done) == 0
		release()
		if err := <-done; !errors.Is(err, os.ErrNotExist) {
			must(t, err)
		}
		if fuse.Ops()["GETATTR"] == before {
			t.Fatal("the kernel asks for nothing: this test shows nothing")
		}
		return asked
	}
	// The mount asks if the caller has not gone to sleep yet.
	const tries = 50
	asked := 0
	for range tries {
		if asksRank("/absent") {
			asked++
		}
		if !asksRank("/.") {
			t.Fatal("a stat of the directory is answered like the check of its permissions")
		}
	}
	if spared := asked < tries; spared != showsStacks {
		t.Errorf("%d of %d stats ask the rank about the directory; /proc shows stacks: %v", asked, tries, showsStacks)
	}
}
