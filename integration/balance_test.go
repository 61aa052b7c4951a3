package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Two mounts are busy in two directories of rank 0, and rank 1 has nothing to do: the balancer moves one of
// them there by itself, while both go on and a file stays open in each. Then each rank dies, and they still do. How busy a
// rank must be for it is set so low that a slow machine will do.
func TestABusyDirectoryMovesByItself(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "2", "--mds-balance-interval", "1s", "--mds-balance-min-load", "1"))
	mounts := []string{c.Mount(), c.Mount()}
	held := awaitHolders(t, c, 2, 2)
	var stop atomic.Bool
	var all sync.WaitGroup
	made := make([]atomic.Int64, 4)
	for i := range made {
		dir := filepath.Join(mounts[i%2], []string{"a", "b"}[i/2])
		must(t, os.MkdirAll(dir, 0o755))
		log, err := os.OpenFile(filepath.Join(dir, fmt.Sprint("log", i)), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
		must(t, err)
		all.Go(func() {
			for ; !stop.Load() && !t.Failed(); made[i].Add(1) {
				n := made[i].Load()
				name := filepath.Join(dir, fmt.Sprintf("f%d.%d", i, n))
				if err := os.WriteFile(name, []byte(name), 0o644); err != nil {
					t.Error(err)
				}
				if _, err := fmt.Fprintln(log, n); err != nil {
					t.Error(err)
				}
				if n >= 20 {
					if err := os.Remove(filepath.Join(dir, fmt.Sprintf("f%d.%d", i, n-20))); err != nil {
						t.Error(err)
					}
				}
			}
			if err := log.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	moved := func() bool {
		return strings.Contains(c.Must("balance", "history", "--dir", c.Dir), "rank 0 → 1") && strings.Contains(c.Must("fs", "subtrees", "--dir", c.Dir), "rank 1   /")
	}
	testkit.Await(t, "a move to rank 1", func() error {
		if moved() || t.Failed() {
			return nil
		}
		return errors.New(c.Must("balance", "status", "--dir", c.Dir) + c.Must("balance", "history", "--dir", c.Dir))
	})
	history := c.Must("balance", "history", "--dir", c.Dir)
	var before [4]int64
	for _, rank := range []int{1, 0} {
		c.Kill(held[rank])
		for i := range made {
			before[i] = made[i].Load()
		}
		testkit.Await(t, "all go on after a rank has died", func() bool {
			for i := range made {
				if made[i].Load() < before[i]+20 {
					return t.Failed()
				}
			}
			return true
		})
	}
	stop.Store(true)
	all.Wait()
	for i := range made {
		n := made[i].Load()
		dir := filepath.Join(mounts[1-i%2], []string{"a", "b"}[i/2])
		log, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("log", i)))
		if err != nil || int64(strings.Count(string(log), "\n")) != n || n <= before[i] {
			t.Errorf("worker %d made %d files (%d when it had moved), its log has %d lines: %v", i, n, before[i], strings.Count(string(log), "\n"), err)
		}
		for k := max(0, n-20); k < n; k++ {
			name := fmt.Sprintf("f%d.%d", i, k)
			if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || filepath.Base(string(got)) != name {
				t.Errorf("%s has %q: %v", name, got, err)
			}
		}
	}
	t.Log(history)
}

// Two mounts make files in one directory of rank 0: its names become both ranks' by themselves. Nobody misses anything then, also
// when a rank dies, and a listing shows each name once.
func TestABusyDirectoryIsSharedByItself(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "1", "--mds-balance-names", "2", "--mds-balance-interval", "1s", "--mds-balance-min-load", "1"))
	mounts := []string{c.Mount(), c.Mount()}
	held := awaitHolders(t, c, 2, 1)
	must(t, os.Mkdir(filepath.Join(mounts[0], "all"), 0o755))
	var stop atomic.Bool
	var all sync.WaitGroup
	made := make([]atomic.Int64, 4)
	for i := range made {
		dir, other := filepath.Join(mounts[i%2], "all"), filepath.Join(mounts[1-i%2], "all")
		all.Go(func() {
			for ; !stop.Load() && !t.Failed(); made[i].Add(1) {
				n := made[i].Load()
				if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("f%d.%d", i, n)), nil, 0o644); err != nil {
					t.Error(err)
				}
				if _, err := os.Lstat(filepath.Join(other, fmt.Sprintf("f%d.%d", i, n))); err != nil {
					t.Errorf("not there through the other mount: %v", err)
				}
				if n >= 50 {
					if err := os.Remove(filepath.Join(other, fmt.Sprintf("f%d.%d", i, n-50))); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	shared := func() string {
		var buf [16]byte
		n, err := unix.Getxattr(filepath.Join(mounts[0], "all"), "ceph.dir.pin.shared", buf[:])
		if err != nil {
			t.Error(err)
		}
		return string(buf[:max(n, 0)])
	}
	testkit.Await(t, "the directory is both ranks'", func() bool { return t.Failed() || shared() == "2" })
	t.Log(c.Must("balance", "history", "--dir", c.Dir))
	var before [4]int64
	for i := range made {
		before[i] = made[i].Load()
	}
	c.Kill(held[1])
	testkit.Await(t, "all go on after a rank has died", func() bool {
		for i := range made {
			if made[i].Load() < before[i]+50 {
				return t.Failed()
			}
		}
		return true
	})
	stop.Store(true)
	all.Wait()
	for _, m := range mounts {
		list, err := os.ReadDir(filepath.Join(m, "all"))
		if err != nil || len(list) != 4*50 {
			t.Errorf("%d names are listed, not 200: %v", len(list), err)
		}
	}
}
