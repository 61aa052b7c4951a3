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
	must(t, syscall.Kill(coordinator, syscall.SIGSTOP))
	renamed := make(chan error, 1)
	go func() { renamed <- os.Rename(source, target) }()
	time.Sleep(100 * time.Millisecond)
	replace()
	must(t, syscall.Kill(coordinator, syscall.SIGCONT))
	must(t, <-renamed)
	expect(replace())
}
