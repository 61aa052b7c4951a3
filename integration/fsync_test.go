package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
)

// The rank never hears of these appends, and then it dies with the mount and the OSDs.
func TestFsyncedAppendsNeedNoRank(t *testing.T) {
	// The appends must end within the validity, which the stopped rank does not renew.
	c := harness.Up(t, harness.Args("--session-validity", "20s", "--revoke-deadline", "2s"))
	a := c.Mount()
	f, err := os.OpenFile(filepath.Join(a, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	must(t, err)
	var want []byte
	appendRecord := func(n int) {
		record := bytes.Repeat([]byte{byte(n + 1)}, 9000+n)
		_, err := f.Write(record)
		must(t, err)
		must(t, f.Sync())
		want = append(want, record...)
	}
	appendRecord(0)
	for _, p := range c.Procs() {
		if strings.HasPrefix(p.Name, "mds") {
			sigstop(t, p.PID)
		}
	}
	for n := 1; n < 10; n++ {
		appendRecord(n)
	}
	must(t, syscall.Kill(server(t, c, a), syscall.SIGKILL))
	c.Kill()
	t.Log("the close on the dead mount:", f.Close())
	leash.Unmount(a)
	c.Start()
	got, err := os.ReadFile(filepath.Join(c.Mount(), "log"))
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Errorf("%d bytes are left of %d that were fsynced", len(got), len(want))
	}
}
