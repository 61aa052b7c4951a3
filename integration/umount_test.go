package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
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
	if errors.Is(unix.Ustat(0, new(unix.Ustat_t)), unix.ENOSYS) {
		return
	}
	for name, unmount := range map[string]func(dir string) error{
		"umount(2)":      func(dir string) error { return unix.Unmount(dir, 0) },
		"lazy umount(2)": func(dir string) error { return unix.Unmount(dir, unix.MNT_DETACH) },
		"remount":        func(dir string) error { return unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, "") },
	} {
		writer := c.Mount()
		hostPair{writer, reader}.run(t, name, func(t *testing.T, dir hostPair) {
			expectDurable(t, c, writer, dir, func() { must(t, unmount(writer)) })
		})
	}
	writer := c.Mount()
	hostPair{writer, reader}.run(t, "umount(2) after a takeover", func(t *testing.T, dir hostPair) {
		c.Must("mount", "--takeover", writer)
		expectDurable(t, c, writer, dir, func() { must(t, unix.Unmount(writer, 0)) })
	})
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

// The call that delays unmounts must not keep a killed mount alive, even without its guard.
func TestKilledMountWithBufferedWritesDies(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mnt := c.Mount()
	pid, osd := mountPID(t, c, mnt), c.Proc("osd.0").PID
	f, err := os.Create(mnt + "/f")
	must(t, err)
	defer func() { failsWith(t, "close on the dead mount", f.Close(), syscall.ENOTCONN) }()
	_, err = f.Write(make([]byte, 64<<10))
	must(t, errors.Join(err, f.Sync()))
	sigstop(t, osd)
	defer func() { must(t, syscall.Kill(osd, syscall.SIGCONT)) }()
	_, err = f.Write(make([]byte, 64<<10))
	must(t, err)
	stopProcess(t, pid) // so that it starts no other guard
	all := append(childrenOf(t, pid), pid)
	if len(all) < 2 {
		t.Fatal("the mount has no guard")
	}
	for _, p := range all {
		must(t, syscall.Kill(p, syscall.SIGKILL))
	}
	for _, p := range all {
		testkit.Await(t, fmt.Sprint("the end of process ", p), func() bool { return !hasState(p, "SRDT") })
	}
}

func childrenOf(t *testing.T, pid int) (children []int) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/status")
	must(t, err)
	for _, file := range files {
		status, err := os.ReadFile(file) // fails if the process has ended
		if err == nil && strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", pid)) {
			child, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			must(t, err)
			children = append(children, child)
		}
	}
	return children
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
		testkit.Await(t, "the old process ends", func() bool {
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
