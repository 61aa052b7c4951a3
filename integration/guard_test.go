package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// A mount process that is killed while it waits in the kernel cannot die by itself: one thread tells the
// kernel to drop a page, which a READ has locked that nobody will answer any more. Programs on the mount
// must get errors all the same, and the mountpoint a new mount.
func TestAKilledMountLetsGo(t *testing.T) {
	c := harness.Up(t)
	a, pid := c.Mount(), 0
	for _, p := range c.MountPIDs() {
		pid = p
	}
	b, procs := c.Mount(), c.Procs()
	sh := func(script string) (string, error) { return harness.Ask(testkit.TimeLeft(t), "sh", "-c", script) }
	if out, err := sh(fmt.Sprintf("dd if=/dev/urandom of=%s/f bs=1M count=64 conv=fsync 2>&1 && cksum < %[1]s/f", b)); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	// A page of a file that is open for writing here, then a READ that the OSDs do not answer, far behind what is read ahead.
	writer := exec.Command("sh", "-c", "exec 5<>"+a+"/f; exec sleep 600")
	if err := writer.Start(); err != nil {
		t.Fatal(err)
	}
	defer writer.Process.Kill()
	testkit.Await(t, "a file open for writing", func() bool {
		to, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/5", writer.Process.Pid))
		return to == filepath.Join(a, "f")
	})
	if out, err := sh("dd if=" + a + "/f of=/dev/null bs=4k count=1 && sync " + a + "/f"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	defer signalOSDs(t, c, syscall.SIGCONT)
	for _, p := range procs {
		if p.Role == "osd" {
			sigstop(t, p.PID)
		}
	}
	var said strings.Builder
	reader := exec.Command("dd", "if="+a+"/f", "of=/dev/null", "bs=4k", "count=1", "skip=16000")
	reader.Stderr = &said
	must(t, reader.Start())
	read := make(chan error, 1)
	go func() {
		err := reader.Wait()
		read <- fmt.Errorf("%w %s", err, &said)
	}()
	testkit.Await(t, "a reader that waits for its locked page", func() bool {
		call, err := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", reader.Process.Pid))
		must(t, err)
		readsInput := strings.HasPrefix(string(call), fmt.Sprint(syscall.SYS_READ, " 0x0 "))
		return readsInput && hasState(reader.Process.Pid, "D")
	})
	// Another host opens it for writing: the page must go.
	limit := testkit.TimeLeft(t)
	go func() { _, _ = harness.Ask(limit, "sh", "-c", "exec 5<>"+b+"/f") }() // it may fail when the test ends
	testkit.Await(t, "a thread that hangs in the kernel", func() bool { return hasState(pid, "D") })

	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	const enotconn = "Transport endpoint is not connected"
	select {
	case err := <-read:
		if !strings.Contains(err.Error(), enotconn) {
			t.Errorf("who was waiting got %v, want ENOTCONN", err)
		}
	case <-time.After(testkit.TimeLeft(t)):
		t.Error("who was waiting for the mount waits on")
	}
	if out, err := harness.Ask(testkit.TimeLeft(t), "ls", a); err == nil || !strings.Contains(out, enotconn) {
		t.Errorf("ls: %v %s, want ENOTCONN", err, out)
	}
	signalOSDs(t, c, syscall.SIGCONT)
	testkit.Await(t, "the end of the process", func() bool { return syscall.Kill(pid, 0) != nil || !hasState(pid, "SRD") })

	writer.Process.Kill()
	writer.Wait()
	c.Unmount(a)
	c.Must("mount", a)
	want, err := sh("cksum < " + b + "/f")
	if err != nil {
		t.Fatal(err, want)
	}
	if got, err := sh("cksum < " + a + "/f"); err != nil || got != want {
		t.Errorf("mounted again: %s, %v, want %s", got, err, want)
	}
}

// hasState reports whether a thread of a process is in one of the states, as ps calls them.
func hasState(pid int, states string) bool {
	tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, f := range tasks {
		b, _ := os.ReadFile(f)
		if _, rest, ok := strings.Cut(string(b), ") "); ok && strings.ContainsRune(states, rune(rest[0])) {
			return true
		}
	}
	return false
}
