package integration

import (
	"bytes"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestUmountLeavesNothingBuffered(t *testing.T) {
	c := harness.Up(t)
	writer := c.Mount()
	process, err := os.FindProcess(c.MountPIDs()[0])
	must(t, err)
	mounts, want := hostPair{writer, c.Mount()}, bytes.Repeat([]byte("data"), 6<<20)
	must(t, os.WriteFile(mounts.join("f")[0], want, 0o644))
	c.Unmount(mounts[0])
	if err := process.Kill(); err != os.ErrProcessDone {
		must(t, err)
	}
	if got, err := os.ReadFile(mounts.join("f")[1]); !bytes.Equal(got, want) {
		t.Errorf("read %d bytes, %v; they differ from the %d written", len(got), err, len(want))
	}
}
