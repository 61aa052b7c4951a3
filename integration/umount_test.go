package integration

import (
	"bytes"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestUmountLeavesNothingBuffered(t *testing.T) {
	c := harness.Up(t)
	writer := c.Mount()
	process, err := os.FindProcess(c.MountPIDs()[0])
	must(t, err)
	mounts, want := hostPair{writer, c.Mount()}, bytes.Repeat([]byte("data"), 16<<10)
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
	c.Unmount(mounts[0])
	if err := process.Kill(); err != os.ErrProcessDone {
		must(t, err)
	}
	for i := range files {
		if got, err := os.ReadFile(mounts.join(strconv.Itoa(i))[1]); !bytes.Equal(got, want) {
			t.Fatalf("file %d: read %d bytes, %v; they differ from the %d written", i, len(got), err, len(want))
		}
	}
}
