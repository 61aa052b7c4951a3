// Package harness runs real clusters for tests: the capstan binary, separate processes on
// loopback TCP, kernel mounts. Everything it starts it ends, by pid, and every mount it makes
// it unmounts, also when a test hangs (package leash).
package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/testkit"
)

var build = sync.OnceValues(func() (string, error) {
	if bin := os.Getenv("CAPSTAN_BIN"); bin != "" {
		return bin, nil
	}
	dir, err := os.MkdirTemp("", "capstan-bin")
	if err != nil {
		return "", err
	}
	bin := filepath.Join(dir, "capstan")
	args := []string{"build", "-o", bin}
	if os.Getenv(modeEnv) == racedMode {
		args = append(args, "-race")
	}
	out, err := exec.Command("go", append(args, "github.com/capstan-fs/capstan/cmd/capstan")...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return bin, nil
})

// Binary is $CAPSTAN_BIN, or cmd/capstan built once per test process.
func Binary(t testing.TB) string {
	t.Helper()
	bin, err := build()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

// NeedMount skips a test where no FUSE mount can be made, and gives it a deadline.
func NeedMount(t testing.TB) {
	t.Helper()
	leash.Hold(t, 0, nil)
	if os.Geteuid() != 0 {
		Missing(t, "root to mount", "run the tests with sudo")
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		Missing(t, "/dev/fuse", "modprobe fuse")
	}
}

// Proc is one line of `capstan dev status --json`.
type Proc struct {
	Name  string `json:"name"`
	Role  string `json:"role"`
	PID   int    `json:"pid"`
	Addr  string `json:"addr"`
	State string `json:"state"`
}

// Cluster is a running `capstan dev` cluster.
type Cluster struct {
	Dir    string
	bin    string
	t      testing.TB
	points string // where the mountpoints are
	caches string // the parent of each CacheDir
	mounts []string
	mover  *mover // with Among
	mode   mode
	limit  time.Duration // of the test; 0: the default
	ending atomic.Bool   // the test is over, and may have left a cluster on which commands hang
}

// Option changes how a cluster is made.
type Option func(*options)

type options struct {
	args  []string
	limit time.Duration
	ranks int
	bin   string
	dir   string

	open bool
}

// Args adds flags to `capstan dev up`.
func Args(a ...string) Option { return func(o *options) { o.args = append(o.args, a...) } }

// Limit sets the test's deadline (default leash.Limit).
func Limit(d time.Duration) Option { return func(o *options) { o.limit = d } }

// InDir puts the cluster into a directory that the caller removes, such as one on a disk of its own.
func InDir(dir string) Option { return func(o *options) { o.dir = dir } }

// Up makes a cluster in a fresh directory and ends it with the test.
func Up(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	NeedMount(t)
	o := options{bin: Binary(t)}
	for _, f := range opts {
		f(&o)
	}
	if !o.open && o.bin == Binary(t) {
		o.args = append(o.args, "--secure")
	}
	if o.ranks == 0 {
		o.ranks = amongAll(t, o.args)
	}
	if o.ranks > 0 {
		o.args = append(o.args, "--ranks", fmt.Sprint(o.ranks))
	}
	if o.dir == "" {
		o.dir = leash.Dir(t, "capstan-test")
	}
	c := &Cluster{Dir: o.dir, points: leash.Dir(t, "capstan-mnt"), bin: o.bin, t: t, limit: o.limit}
	_ = os.Chmod(c.points, 0o755) // tests have other users on their mounts
	c.caches = leash.Dir(t, "capstan-cache")
	leash.Hold(t, o.limit, c.Why)
	c.mode = chosenMode(c)
	t.Cleanup(c.end)
	c.Start(o.args...)
	c.mode.started()
	if o.ranks > 0 {
		c.move(o.ranks)
	}
	return c
}

// Start runs `capstan dev up` on the cluster's directory (again).
func (c *Cluster) Start(args ...string) {
	c.t.Helper()
	c.Must(append([]string{"dev", "up", "--dir", c.Dir}, args...)...)
}

// Stop runs `capstan dev down`.
func (c *Cluster) Stop() {
	c.t.Helper()
	c.Must("dev", "down", "--dir", c.Dir)
}

// Run runs one capstan command and returns what it printed.
func (c *Cluster) Run(args ...string) (string, error) {
	limit := max(90*time.Second, c.limit/10)
	if !c.ending.Load() { // the test's deadline comes first, and keeps goroutine dumps
		limit += max(0, testkit.TimeLeft(c.t))
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.bin, args...)
	cmd.Env = append(os.Environ(), "CAPSTAN_CONF="+c.Conf())
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Must is Run for commands that have to succeed.
func (c *Cluster) Must(args ...string) string {
	c.t.Helper()
	out, err := c.Run(args...)
	if err != nil {
		c.t.Fatalf("capstan %s: %v\n%s\n%s", strings.Join(args, " "), err, out, c.logs())
	}
	return out
}

// Conf is the cluster's configuration file.
func (c *Cluster) Conf() string { return filepath.Join(c.Dir, "capstan.conf") }

// Mount mounts the cluster once more and returns the mountpoint.
func (c *Cluster) Mount(args ...string) string {
	c.t.Helper()
	mnt := c.Point()
	c.Must(slices.Concat([]string{"mount", "--conf", c.Conf(), mnt}, c.mode.mountArgs(), args)...)
	return mnt
}

// Point makes a mountpoint, which is let go of with the cluster.
func (c *Cluster) Point() string {
	c.t.Helper()
	mnt := filepath.Join(c.points, strconv.Itoa(len(c.mounts)))
	if err := os.Mkdir(mnt, 0o755); err != nil {
		c.t.Fatal(err)
	}
	c.mounts = append(c.mounts, mnt)
	return mnt
}

// CacheDir makes a directory for a disk cache. It is deleted after the cluster's mounts have ended.
// One from t.TempDir may be deleted before, while a mount still writes to it.
func (c *Cluster) CacheDir() string {
	c.t.Helper()
	dir, err := os.MkdirTemp(c.caches, "")
	if err != nil {
		c.t.Fatal(err)
	}
	return dir
}

// Unmount takes a mount down cleanly.
func (c *Cluster) Unmount(mnt string) {
	c.t.Helper()
	// Tests kill mounts on purpose.
	if out, err := c.Run("umount", mnt); err != nil && !strings.Contains(out, "its process has ended") {
		c.t.Fatalf("capstan umount %s: %v\n%s", mnt, err, out)
	}
}

// Procs lists the daemons.
func (c *Cluster) Procs() []Proc {
	c.t.Helper()
	var ps []Proc
	out := c.Must("dev", "status", "--dir", c.Dir, "--json")
	if err := json.Unmarshal([]byte(out), &ps); err != nil {
		c.t.Fatalf("dev status --json: %v\n%s", err, out)
	}
	return ps
}

// Proc finds a daemon by name, as in osd.0.
func (c *Cluster) Proc(name string) Proc {
	c.t.Helper()
	for _, p := range c.Procs() {
		if p.Name == name {
			return p
		}
	}
	c.t.Fatalf("no daemon %s in dev status", name)
	return Proc{}
}

// Kill sends SIGKILL to the daemons named, or to all of them, and waits until they are gone.
func (c *Cluster) Kill(names ...string) {
	c.t.Helper()
	var pids []int
	for _, p := range c.Procs() {
		want := len(names) == 0
		for _, n := range names {
			want = want || n == p.Name
		}
		if want && p.PID > 0 && syscall.Kill(p.PID, syscall.SIGKILL) == nil {
			pids = append(pids, p.PID)
		}
	}
	for _, pid := range pids {
		testkit.Await(c.t, fmt.Sprint("the end of process ", pid), func() bool {
			if syscall.Kill(pid, 0) != nil {
				return true
			}
			// The first thread is a zombie before the others have let go of what is locked.
			b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
			threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
			return bytes.Contains(b, []byte(") Z ")) && len(threads) <= 1
		})
	}
}

// MountPIDs are the processes that serve this cluster's mounts.
func (c *Cluster) MountPIDs() []int {
	var pids []int
	ents, _ := os.ReadDir("/proc")
	for _, e := range ents {
		var pid int
		if _, err := fmt.Sscan(e.Name(), &pid); err != nil {
			continue
		}
		b, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		_, args, _ := bytes.Cut(b, []byte{0}) // of any binary: see UseBinary
		if bytes.HasPrefix(args, []byte("mount\x00")) && bytes.Contains(b, []byte(c.Dir)) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// KillMounts sends SIGKILL to the processes that serve mounts, then detaches the mountpoints.
func (c *Cluster) KillMounts() {
	for _, pid := range c.MountPIDs() {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	leash.Unmount(c.mounts...)
}

func (c *Cluster) end() {
	if c.mover != nil {
		c.mover.stay()
	}
	c.mode.stopping()
	c.ending.Store(true)
	for _, m := range c.mounts {
		if _, err := c.Run("umount", m); err != nil {
			leash.Unmount(m)
		}
	}
	for _, pid := range c.MountPIDs() {
		syscall.Kill(pid, syscall.SIGTERM)
	}
	c.fsck()
	if out, err := c.Run("dev", "down", "--dir", c.Dir); err != nil {
		c.t.Logf("dev down: %v\n%s", err, out)
	}
	for _, pid := range c.MountPIDs() {
		syscall.Kill(pid, syscall.SIGKILL)
	}
	if c.t.Failed() {
		c.t.Log(c.logs())
	}
	leash.Unmount(c.mounts...)
}

// fsck proves the tree that a test leaves, beside its rank, when the test went well and left
// the cluster whole. A cluster of seeded bugs may be anything.
func (c *Cluster) fsck() {
	var st struct {
		PGs struct {
			Total int `json:"total"`
			Clean int `json:"clean"`
		} `json:"pgs"`
	}
	var ps []Proc
	out, err := c.Run("dev", "status", "--dir", c.Dir, "--json")
	if c.t.Failed() || c.t.Skipped() || err != nil || json.Unmarshal([]byte(out), &ps) != nil || len(ps) == 0 {
		return
	}
	for _, p := range ps {
		if p.PID == 0 {
			return
		}
	}
	out, err = c.Run("status", "--json")
	if err != nil || json.Unmarshal([]byte(out), &st) != nil || st.PGs.Clean < st.PGs.Total || strings.Contains(out, `"WRONG"`) {
		return
	}
	begun := time.Now()
	out, err = c.Run("fsck")
	if err == nil {
		c.t.Logf("fsck: %s (%v)", strings.TrimSpace(out), time.Since(begun).Round(time.Millisecond))
		return
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.ExitCode() == 4 {
		c.t.Errorf("the tree that the test leaves is not sound:\n%s", out)
		return
	}
	c.t.Logf("fsck came to no end: %v\n%s", err, out)
}

// Why says what waits in the rank and for whom, out of the admin sockets of the mds.
func (c *Cluster) Why() string {
	var sb strings.Builder
	socks, _ := filepath.Glob(filepath.Join(c.Dir, "mds.*", admin.SocketName))
	for _, s := range socks {
		for _, cmd := range []string{"rank", "why"} {
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			v, err := admin.Call(ctx, s, cmd, nil)
			cancel()
			fmt.Fprintf(&sb, "%s: %s: %s", s, cmd, v)
			if err != nil {
				fmt.Fprintf(&sb, " %v", err)
			}
			sb.WriteByte('\n')
		}
	}
	return sb.String()
}

// logs returns the tail of every log file.
func (c *Cluster) logs() string {
	var sb strings.Builder
	files, _ := filepath.Glob(filepath.Join(c.Dir, "log", "*"))
	for _, f := range files {
		b, _ := os.ReadFile(f)
		if len(b) > 6000 {
			b = b[len(b)-6000:]
		}
		fmt.Fprintf(&sb, "==> %s\n%s\n", f, b)
	}
	return sb.String()
}

// AwaitClean waits until `capstan status` shows every PG with all its replicas in sync.
func (c *Cluster) AwaitClean() {
	c.t.Helper()
	testkit.Await(c.t, "clean PGs", c.checkClean)
}

// WaitClean is AwaitClean with a limit of its own.
//
// Deprecated: A busy machine can exceed any limit. Use AwaitClean.
func (c *Cluster) WaitClean(limit time.Duration) {
	c.t.Helper()
	began := time.Now()
	testkit.Await(c.t, "clean PGs", func() error {
		err := c.checkClean()
		if err != nil && time.Since(began) > limit {
			leash.Timeoutf(c.t, "the PGs did not become clean within %v:\n%v", limit, err)
		}
		return err
	})
}

func (c *Cluster) checkClean() error {
	c.t.Helper()
	var st struct{ PGs struct{ Total, Clean int } }
	out := c.Must("status", "--json")
	if err := json.Unmarshal([]byte(out), &st); err != nil {
		c.t.Fatalf("status --json: %v\n%s", err, out)
	}
	if st.PGs.Total == 0 || st.PGs.Clean != st.PGs.Total {
		return errors.New(out)
	}
	return nil
}
