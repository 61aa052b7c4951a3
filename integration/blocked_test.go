package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The only OSD freezes, and the monitors are too patient to mark it down.
func TestHealthAndWhyNameAFrozenOSD(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--osds", "1", "--ranks", "1"))
	c.Must("config", "set", "osd_down_grace", "10m")
	key := filepath.Join(t.TempDir(), "web.conf")
	c.Must("auth", "create", "web", "--out", key)
	says(t, c, []string{"free", c.Dir}, "daemon", "mon.a", "store")
	m := c.Mount()
	sh(t, m, "dd if=/dev/zero of=f bs=1M count=1 conv=fsync status=none")
	defer pauseProcess(t, c.Proc("osd.0").PID)()
	pid := blocked(t, "dd", "if="+m+"/f", "of=/dev/null", "bs=1M", "iflag=direct", "status=none")
	whyUntil(t, c, pid, " /f (ino 0x", "is stopped")
	saysEventually(t, c, []string{m + "/f (ino 0x", "└─ osd.0 on ", " at 127.0.0.1:", "does not answer"}, "why", "--conf", key)
	testkit.Await(t, "the cause in the first line", func() error {
		out, err := c.Run("health")
		if !strings.HasPrefix(strings.Join(strings.Fields(out), " "), "error error BLOCKED osd.0:") || !strings.Contains(out, "DAEMON_SILENT") {
			return errors.Join(err, errors.New(out))
		}
		t.Log(out)
		return nil
	})
}

func TestAMountOutlivesItsLog(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--ranks", "1"))
	must(t, os.WriteFile(c.Mount()+"/f", nil, 0o644))
	for _, closed := range []bool{false, true} {
		t.Run(fmt.Sprint("closed=", closed), func(t *testing.T) {
			r, w, err := os.Pipe()
			must(t, err)
			defer func() { must(t, w.Close()) }()
			size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
			must(t, err)
			_, err = w.Write(make([]byte, size))
			must(t, err)
			if closed {
				must(t, r.Close())
			} else {
				defer func() { must(t, r.Close()) }()
			}
			m := c.Point()
			cmd := exec.CommandContext(t.Context(), harness.Binary(t), "mount", "--conf", c.Conf(), "--foreground", "--log-level", "debug", m)
			cmd.Stderr = w
			must(t, cmd.Start())
			testkit.Await(t, "the mount", func() error { return unix.Access(m+"/f", unix.R_OK) })
			must(t, os.WriteFile(m+"/f", []byte("data"), 0o644))
			must(t, cmd.Process.Signal(syscall.SIGTERM))
			must(t, cmd.Wait())
		})
	}
}
