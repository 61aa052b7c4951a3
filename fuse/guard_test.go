package fuse_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/fakerank"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const dieEnv = "CAPSTAN_FUSE_TEST_DIE" // how, and a mountpoint

// A test process serves itself, and so it can be killed while one of its threads waits for its own
// answer. It ends all the same, also when nothing leads to the mount any more.
func TestADyingProcessIsNotHeldByItsOwnMount(t *testing.T) {
	if how, dir, ok := strings.Cut(os.Getenv(dieEnv), ":"); ok {
		m := mountAt(t, fakerank.New(), dir)
		m.rank.Store.Hold()
		go os.WriteFile(m.path("f"), make([]byte, 8192), 0o644)
		testkit.Await(t, "the write arrives", func() bool { return m.rank.Store.Parked() > 0 })
		var st unix.Stat_t
		must(t, unix.Stat(dir, &st))
		must(t, os.WriteFile(dir+".dev", []byte(strconv.FormatUint(st.Dev, 10)), 0o644))
		if how == "detached" {
			must(t, m.s.Detach())
		}
		syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {}
	}
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs /dev/fuse and root")
	}
	for _, how := range []string{"mounted", "detached"} {
		t.Run(how, func(t *testing.T) {
			dir := filepath.Join(leash.Dir(t, "dying"), "mnt")
			must(t, os.Mkdir(dir, 0o755))
			cmd := exec.Command("/proc/self/exe", "-test.run=^TestADyingProcessIsNotHeldByItsOwnMount$")
			cmd.Env = append(os.Environ(), dieEnv+"="+how+":"+dir)
			must(t, cmd.Start())
			ended := make(chan error, 1)
			go func() { ended <- cmd.Wait() }()
			select {
			case err := <-ended:
				if err == nil || !strings.Contains(err.Error(), "killed") {
					t.Errorf("it ended with %v", err)
				}
			case <-time.After(testkit.TimeLeft(t)):
				t.Error("it hangs")
				b, _ := os.ReadFile(dir + ".dev")
				if dev, err := strconv.ParseUint(string(b), 10, 64); err == nil {
					t.Log(guard.AbortDevice(dev))
				}
			}
			unix.Unmount(dir, unix.MNT_FORCE|unix.MNT_DETACH)
		})
	}
}
