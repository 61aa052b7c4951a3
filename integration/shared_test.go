package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const shared = "ceph.dir.pin.shared"

// Three ranks have the names of one directory together. Two mounts go on making, renaming and removing files in it while that
// begins, while each rank dies, and while it ends; to both it is one directory all the time.
func TestRanksShareADirectory(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "3", "--standbys", "2"))
	mounts := []string{c.Mount(), c.Mount()}
	held := awaitHolders(t, c, 3, 2)
	must(t, os.Mkdir(filepath.Join(mounts[0], "s"), 0o755))
	var stop atomic.Bool
	var all sync.WaitGroup
	made := make([]atomic.Int64, 4)
	for i := range made {
		at := func(n int64) string { return filepath.Join(mounts[i%2], "s", fmt.Sprintf("f%d.%d", i, n)) }
		all.Go(func() {
			for ; !stop.Load() && !t.Failed(); made[i].Add(1) {
				n := made[i].Load()
				tmp := at(n) + ".tmp"
				if err := os.WriteFile(tmp, []byte("x"), 0o644); err != nil {
					t.Error(err)
				}
				if err := os.Rename(tmp, at(n)); err != nil {
					t.Error(err)
				}
				if n >= 50 {
					if err := os.Remove(at(n - 50)); err != nil {
						t.Error(err)
					}
				}
			}
		})
	}
	sharers := func(n string) func() bool {
		return func() bool {
			b := make([]byte, 16)
			size, err := unix.Getxattr(filepath.Join(mounts[0], "s"), shared, b)
			return t.Failed() || err == nil && string(b[:size]) == n
		}
	}
	progress := func(what string) {
		t.Helper()
		before := [4]int64{}
		for i := range made {
			before[i] = made[i].Load()
		}
		testkit.Await(t, what, func() bool {
			return t.Failed() || !slices.ContainsFunc([]int{0, 1, 2, 3}, func(i int) bool { return made[i].Load() < before[i]+20 })
		})
	}
	progress("all begin")
	must(t, unix.Setxattr(filepath.Join(mounts[0], "s"), shared, []byte("1"), 0))
	testkit.Await(t, "three ranks have names of it", sharers("3"))
	progress("all go on with three ranks")
	for _, rank := range []int{1, 0} {
		c.Kill(held[rank])
		progress(fmt.Sprintf("all go on after rank %d has died", rank))
	}
	testkit.Await(t, "one rank has all names again", func() bool {
		unix.Setxattr(filepath.Join(mounts[1], "s"), shared, []byte("0"), 0) // what is in use just then stays, and is asked for again
		return sharers("1")()
	})
	progress("all go on with one rank")
	stop.Store(true)
	all.Wait()
	var want []string
	for i := range made {
		for n := max(0, made[i].Load()-50); n < made[i].Load(); n++ {
			want = append(want, fmt.Sprintf("f%d.%d", i, n))
		}
	}
	slices.Sort(want)
	for _, m := range mounts {
		list, err := os.ReadDir(filepath.Join(m, "s"))
		must(t, err)
		var got []string
		for _, e := range list {
			got = append(got, e.Name())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s lists %d names, and there are %d", m, len(got), len(want))
		}
	}
}
