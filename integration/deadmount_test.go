package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// With these timeouts only the guard's report can free what the mount holds within the test's time.
func TestKilledMountIsFencedAndReleasedAtOnce(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "5m", "--revoke-deadline", "5m"))
	other := c.Mount()
	for _, unmounted := range []bool{false, true} {
		mnt := c.Mount()
		must(t, os.WriteFile(filepath.Join(other, "cached"), []byte("old"), 0o644))
		held, cached := openWith(t, mnt+"/held", "synced"), mustOpenRead(t, mnt+"/cached")
		must(t, errors.Join(held.Sync(), unix.Flock(int(held.Fd()), unix.LOCK_EX)))
		pid, instance := server(t, c, mnt), survivor{c, mnt, other}.process(t).Client
		_, err := cached.ReadAt(make([]byte, 3), 0)
		must(t, err)
		must(t, syscall.Kill(pid, syscall.SIGKILL))
		if unmounted {
			t.Log(held.Close(), cached.Close())
			leash.Unmount(mnt)
		}

		rival := openWith(t, other+"/held", "")
		must(t, unix.Flock(int(rival.Fd()), unix.LOCK_EX))
		if list := c.Must("blocklist", "ls"); !strings.Contains(list, instance) {
			t.Errorf("the lock is free, and %s is not fenced:\n%s", instance, list)
		}
		must(t, errors.Join(rival.Close(), os.WriteFile(filepath.Join(other, "cached"), []byte("new"), 0o644)))
		if !unmounted { // its kernel had the page, and attributes that were good for 100 s
			_, err = cached.ReadAt(make([]byte, 3), 0)
			expectErrno(t, "read on the dead mount", err, syscall.ENOTCONN)
			t.Log(held.Close(), cached.Close())
		}
	}
}

func TestSuccessorListsWhatDiedWithTheMountProcess(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{c, c.Mount("-o", "restart", "--dirty-expire", "1m"), c.Mount()}
	// The first write is not buffered if the OSD is slow to grant space.
	must(t, writeSynced(s.mnt+"/first", make([]byte, 100_000)))
	name := filepath.Join(s.mnt, "a/b/closed")
	must(t, errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, make([]byte, 100_000), 0o644)))
	s.crashWithLoss(t)
	saysEventually(t, c, []string{name}, "lost", s.mnt)
}

func mustOpenRead(t *testing.T, name string) *os.File {
	t.Helper()
	f, err := os.Open(name)
	must(t, err)
	return f
}

func TestEvictedMountWritesBackAndListsTheRest(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	a, b := c.Mount("--dirty-expire", "1m"), c.Mount()
	says(t, c, []string{`"losses": []`}, "lost", "--json", a)
	if out := c.Must("lost", a); out != "nothing was lost\n" {
		t.Errorf("a new mount lists %q", out)
	}
	const contested = "con\ntested"
	data := strings.Repeat("0123456789", 10_000)
	for _, dir := range []string{"ours", "theirs"} {
		must(t, os.Mkdir(filepath.Join(a, dir), 0o755))
	}
	must(t, os.WriteFile(filepath.Join(a, "ours/closed"), []byte(data), 0o644))
	locked := openWith(t, a+"/ours/locked", data)
	must(t, unix.Flock(int(locked.Fd()), unix.LOCK_EX))
	must(t, os.WriteFile(filepath.Join(a, "theirs", contested), []byte(data), 0o644)) // last: later changes would be lost with it

	pid := server(t, c, a)
	stopProcess(t, pid)
	got, err := os.ReadFile(filepath.Join(b, "theirs", contested))
	must(t, errors.Join(err, os.Truncate(filepath.Join(b, "theirs", contested), 0), syscall.Kill(pid, syscall.SIGCONT)))
	if len(got) != 0 {
		t.Fatalf("%d bytes were written back before the stop", len(got))
	}

	must(t, locked.Sync())
	for _, name := range []string{"ours/closed", "ours/locked"} {
		if got, err := os.ReadFile(filepath.Join(b, name)); err != nil || string(got) != data {
			t.Errorf("%s has %d of %d bytes: %v", name, len(got), len(data), err)
		}
	}
	expectErrno(t, "flock on the other mount", tryLockKinds["flock"](openWith(t, b+"/ours/locked", "")), syscall.EAGAIN)
	rows := strings.Split(strings.TrimSpace(c.Must("lost", a)), "\n")
	if len(rows) != 4 || !strings.HasSuffix(rows[1], "data  100000  "+a+`/theirs/con\ntested`) || !strings.HasPrefix(rows[2], "Stopped: ") {
		t.Errorf("capstan lost prints %q", rows)
	}
	testkit.Await(t, "the event of the loss", func() bool {
		return strings.Contains(c.Must("events", "--conf", c.Conf(), "--kind", "client"), `lost: data of "/theirs/con`)
	})
}
