package integration

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// late is a test that is expected to fail.
type late struct {
	testing.TB
	said chan string
}

func (l *late) Name() string                 { return l.TB.Name() + "/late" }
func (l *late) Errorf(f string, args ...any) { l.said <- fmt.Sprintf(f, args...) }

// A system call on a mount whose process does not answer hangs for ever. The test's deadline must end it,
// so that the test fails by itself and the run goes on.
func TestAHungTestIsFreed(t *testing.T) {
	harness.NeedMount(t)
	dumps := t.TempDir()
	t.Setenv(leash.DumpsEnv, dumps)
	l := &late{t, make(chan string, 1)}
	c := harness.Up(l)
	m := c.Mount()
	for _, pid := range c.MountPIDs() {
		sigstop(t, pid)
	}
	leash.Hold(l, 2*time.Second, nil)
	hung := make(chan error, 1)
	go func() {
		_, err := os.ReadDir(m)
		hung <- err
	}()
	select {
	case err := <-hung:
		if err == nil {
			t.Error("a mount whose process is stopped answers")
		}
	case <-time.After(testkit.TimeLeft(t)):
		t.Error("the system call hangs, long after the deadline")
	}
	select {
	case <-l.said:
	default:
		t.Error("the test would not have failed")
	}
	testkit.Await(t, "the end of its processes", func() bool { return len(c.MountPIDs()) == 0 })
	for _, role := range []string{"mon", "osd", "mds", "mount"} {
		testkit.Await(t, "the goroutine dump of the "+role, func() bool { return hasDump(t, dumps, role) })
	}
}

func hasDump(t *testing.T, dumps, role string) bool {
	files, err := filepath.Glob(dumps + "/*/*.txt")
	must(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		args, dump, _ := strings.Cut(string(text), "\n")
		if strings.Contains(args, " "+role+" ") && strings.Contains(dump, "goroutine 1 ") {
			return true
		}
	}
	return false
}

// Daemons and mounts live on when the program that started them has ended, and so they must not hold its
// pipes open: a script, or a test run, that reads such a pipe to its end would wait for them.
func TestDaemonsHoldNobodysPipe(t *testing.T) {
	c := harness.Up(t)
	c.Stop()
	r, w, err := os.Pipe()
	must(t, err)
	defer r.Close()
	for _, args := range [][]string{{"dev", "up", "--dir", c.Dir}, {"mount", "--conf", c.Conf(), c.Point()}} {
		cmd := exec.Command(harness.Binary(t), args...)
		cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = w, w, []*os.File{w, w, w}
		must(t, cmd.Run())
	}
	w.Close()
	must(t, r.SetReadDeadline(time.Now().Add(testkit.TimeLeft(t))))
	if said, err := io.ReadAll(r); err != nil {
		t.Errorf("somebody holds it: %v\n%s", err, said)
	}
}
