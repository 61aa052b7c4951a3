package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

// The kernel carries a name's timeout along in a rename. The rank of the new name has given no lease
// for it, and so tells the renaming host of no later change.
func TestRenameToAnotherRankLeavesNoStaleName(t *testing.T) {
	t.Parallel()
	c := harness.Up(t, harness.Args("--ranks", "2"))
	a, b := c.Mount(), c.Mount()
	coordinator := c.Proc(awaitHolders(t, c, 2, 0)[1]).PID
	write := func(path, text string) { must(t, os.WriteFile(path, []byte(text), 0o644)) }
	must(t, os.Mkdir(filepath.Join(a, "from"), 0o755))
	must(t, setPin(filepath.Join(a, "from"), "1"))
	must(t, os.Mkdir(filepath.Join(a, "to"), 0o755))
	source, target := filepath.Join(a, "from", "f"), filepath.Join(a, "to", "f")
	write(source, "moved")
	time.Sleep(2100 * time.Millisecond) // names get no timeouts just after a change

	n := 0
	replace := func() (text string) {
		n++
		text = fmt.Sprint("replacement ", n)
		write(filepath.Join(b, "to", "new"), text)
		must(t, os.Rename(filepath.Join(b, "to", "new"), filepath.Join(b, "to", "f")))
		return text
	}
	expect := func(want string) {
		t.Helper()
		if got, err := os.ReadFile(target); err != nil || string(got) != want {
			t.Errorf("read %q (%v), want %q", got, err, want)
		}
	}
	expect(replace())
	expect(replace())
	_, err := os.ReadFile(source)
	must(t, err)

	// The rename waits for its coordinator, and loses its lease on the target meanwhile.
	sigstop(t, coordinator)
	renamed := make(chan error, 1)
	go func() { renamed <- os.Rename(source, target) }()
	time.Sleep(100 * time.Millisecond)
	replace()
	must(t, syscall.Kill(coordinator, syscall.SIGCONT))
	must(t, <-renamed)
	expect(replace())
}

// The same, but the target's directory leaves the rank while the rename waits there.
func TestRenameAcrossAMigrationLeavesNoStaleName(t *testing.T) {
	t.Parallel()
	c := harness.Up(t, harness.Args("--ranks", "2"))
	a, b, slow := c.Mount(), c.Mount(), c.Mount()
	awaitHolders(t, c, 2, 0)
	must(t, os.Mkdir(a+"/from", 0o755))
	must(t, os.Mkdir(a+"/to", 0o755))
	must(t, os.WriteFile(a+"/from/f", []byte("moved"), 0o644))
	time.Sleep(2100 * time.Millisecond) // names get no timeouts just after a change

	replace := func(text string) {
		t.Helper()
		must(t, os.WriteFile(b+"/to/new", []byte(text), 0o644))
		must(t, os.Rename(b+"/to/new", b+"/to/f"))
		if got, err := os.ReadFile(a + "/to/f"); err != nil || string(got) != text {
			t.Errorf("read %q (%v), want %q", got, err, text)
		}
	}
	replace("first")
	replace("second")
	for _, mount := range []string{slow, a} {
		_, err := os.ReadFile(mount + "/from/f")
		must(t, err)
	}

	holder := pidOfMount(t, c, slow)
	sigstop(t, holder)
	renamed := make(chan error, 1)
	go func() { renamed <- os.Rename(a+"/from/f", a+"/to/f") }()
	time.Sleep(100 * time.Millisecond)
	pinned := setPin(b+"/to", "1")
	must(t, syscall.Kill(holder, syscall.SIGCONT))
	must(t, pinned)
	must(t, <-renamed)
	replace("third")
}
