package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestUmountLeavesNothingBuffered(t *testing.T) {
	c := harness.Up(t)
	reader, helpers := c.Mount(), t.TempDir()
	c.Must("mount-helper", "--dir", helpers)
	for name, command := range map[string][]string{
		"capstan umount": {harness.Binary(t), "umount"},
		"umount":         {harness.Need(t, "umount"), "--internal-only"},
		"umount helper":  {helpers + "/umount.fuse.capstan"},
		"sync -f":        {harness.Need(t, "sync"), "-f"},
	} {
		writer := c.Mount()
		hostPair{writer, reader}.run(t, name, func(t *testing.T, dir hostPair) {
			expectDurable(t, c, writer, dir, func() { mustExec(t, command[0], append(command[1:], writer)...) })
		})
	}
}

// expectDurable writes files in a directory, and kills the writer's process right after barrier.
func expectDurable(t *testing.T, c *harness.Cluster, writer string, mounts hostPair, barrier func()) {
	t.Helper()
	process, err := os.FindProcess(mountPID(t, c, writer))
	must(t, err)
	want := bytes.Repeat([]byte("data"), 16<<10)
	must(t, os.WriteFile(mounts.join("first")[0], want, 0o644))
	c.Must("sync", writer)
	osd, resumed := c.Proc("osd.0").PID, make(chan error, 1)
	sigstop(t, osd) // makes the flush slower than the unmount
	time.AfterFunc(time.Second, func() { resumed <- syscall.Kill(osd, syscall.SIGCONT) })
	defer func() { must(t, <-resumed) }()
	const files = 20
	for i := range files {
		must(t, os.WriteFile(mounts.join(strconv.Itoa(i))[0], want, 0o644))
	}
	barrier()
	if err := process.Kill(); err != os.ErrProcessDone {
		must(t, err)
	}
	for i := range files {
		if got, err := os.ReadFile(mounts.join(strconv.Itoa(i))[1]); !bytes.Equal(got, want) {
			t.Fatalf("file %d: read %d bytes, %v; they differ from the %d written", i, len(got), err, len(want))
		}
	}
}

func TestSIGTERMLeavesAnotherMountAlone(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	for _, takeover := range []bool{false, true} {
		mnt := c.Mount()
		if takeover {
			c.Must("mount", "--takeover", mnt)
		}
		old := mountPID(t, c, mnt)
		held, err := syscall.Open(mnt, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
		must(t, err)
		c.Must("umount", "--lazy", mnt)
		c.Must("mount", mnt)
		must(t, syscall.Kill(old, syscall.SIGTERM))
		within(t, 30, "the old process ends", func() bool {
			_, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", old))
			return err != nil
		})
		must(t, syscall.Close(held))
		c.Must("sync", mnt) // fails unless a mount is there and answers
	}
}

func mountPID(t *testing.T, c *harness.Cluster, mnt string) int {
	t.Helper()
	var status struct{ PID int }
	must(t, json.Unmarshal([]byte(c.Must("daemon", mnt, "status", "--json")), &status))
	return status.PID
}
