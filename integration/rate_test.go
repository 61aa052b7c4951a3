package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
)

// A loaded machine can only lower the rates, so only a generous upper bound is asserted.
func TestRateLimits(t *testing.T) {
	const bytesLimit, opsLimit, block = 2 << 20, 60, 32 << 10
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "1"))
	webKey, jobKey := filepath.Join(t.TempDir(), "web.conf"), filepath.Join(t.TempDir(), "job.conf")
	c.Must("volume", "create", "web", "--size", "1GiB")
	c.Must("volume", "key", "web", "--out", webKey)
	c.Must("auth", "create", "job", "--out", jobKey)
	refuses(t, c, []string{"does not exist"}, "rate", "set", "volume", "wbe", "--ops", "1")
	refuses(t, c, []string{"no key"}, "rate", "set", "key", "jbo", "--ops", "1")
	refuses(t, c, []string{"admin"}, "rate", "set", "key", "job", "--ops", "0", "--conf", jobKey)
	c.Must("rate", "set", "key", "job", "--ops", fmt.Sprint(opsLimit))
	web := []string{c.Mount("--conf", webKey), c.Mount("--conf", webKey), c.Mount("--subdir", "volumes/web")}
	jobs := []string{c.Mount("--conf", jobKey), c.Mount("--conf", jobKey)}
	c.Must("rate", "set", "volume", "web", "--bytes", fmt.Sprint(bytesLimit))
	saysEventually(t, c, []string{`"clients": 3`}, "rate", "ls", "--json")

	ctx, stop := context.WithCancel(t.Context())
	var workers errgroup.Group
	var bytes, ops atomic.Int64
	repeat := func(sum *atomic.Int64, amount int64, work func(n int) error) {
		workers.Go(func() (err error) {
			for n := 0; err == nil && ctx.Err() == nil; n++ {
				err = work(n)
				sum.Add(amount)
			}
			return err
		})
	}
	defer stop()
	for i, mnt := range web {
		// Older kernels would answer the reads from their page cache, which no limit covers.
		f, err := os.OpenFile(filepath.Join(mnt, fmt.Sprint(i)), os.O_RDWR|os.O_CREATE|syscall.O_DIRECT, 0o644)
		must(t, err)
		defer func() { must(t, f.Close()) }()
		buf := make([]byte, block)
		repeat(&bytes, block, func(n int) (err error) {
			if n%2 == 0 {
				_, err = f.WriteAt(buf, 0)
			} else {
				_, err = f.ReadAt(buf, 0)
			}
			return err
		})
	}
	for i, mnt := range jobs {
		dir := filepath.Join(mnt, fmt.Sprint(i))
		must(t, os.Mkdir(dir, 0o755))
		repeat(&ops, 1, func(n int) error { return os.Symlink("x", filepath.Join(dir, fmt.Sprint(n))) })
	}
	saysEventually(t, c, []string{"rate limit of key job", "rate limit of volume web"}, "top", "--interval", "3s")
	saysEventually(t, c, []string{"rate limit of"}, "why", fmt.Sprint(os.Getpid()))

	start := time.Now()
	bytes.Store(0)
	ops.Store(0)
	time.Sleep(4 * time.Second)
	for what, seconds := range map[string]float64{"bytes": float64(bytes.Load()) / bytesLimit, "operations": float64(ops.Load()) / opsLimit} {
		part := seconds / time.Since(start).Seconds()
		t.Logf("%s: %.1f %% of the limit", what, 100*part)
		if part > 1.8 {
			t.Errorf("%s are not limited", what)
		}
	}
	t.Log("\n" + c.Must("rate", "ls"))

	// A writer that would wait for hours still gives up its caps, and goes on when the limit ends.
	c.Must("rate", "set", "volume", "web", "--bytes", "1")
	time.Sleep(1500 * time.Millisecond)
	_, err := os.ReadFile(filepath.Join(jobs[0], "volumes/web/0"))
	must(t, err)
	stop()
	says(t, c, []string{"no limit"}, "rate", "rm", "volume", "web")
	must(t, workers.Wait())

	c.Must("volume", "create", "brief", "--size", "1GiB")
	c.Must("rate", "set", "volume", "brief", "--ops", "7")
	says(t, c, []string{"of 7"}, "rate", "set", "volume", "brief", "--bytes", "1MiB")
	c.Must("volume", "rm", "brief")
	if list := c.Must("rate", "ls"); strings.Contains(list, "brief") {
		t.Errorf("a limit outlives its volume:\n%s", list)
	}
}
