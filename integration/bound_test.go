package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

// mv, ln and rm between directories of two ranks do what they do within one, and go on over the death of
// either rank: each file is there once, under one name, with what was written to it.
func TestNamesGoOverABound(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "2"))
	a, b := c.Mount(), c.Mount()
	held := awaitHolders(t, c, 2, 2)
	p := func(m, dir, name string) string { return filepath.Join(m, dir, name) }
	must(t, os.Mkdir(filepath.Join(a, "near"), 0o755))
	must(t, os.Mkdir(filepath.Join(a, "far"), 0o755))
	must(t, setPin(filepath.Join(a, "far"), "1"))
	same := func(path, text string, nlink uint64) {
		t.Helper()
		got, err := os.ReadFile(path)
		if err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", path, got, err)
			return
		}
		if st, err := os.Stat(path); err != nil || uint64(st.Sys().(*syscall.Stat_t).Nlink) != nlink {
			t.Errorf("%s: %v, link count %+v, want %d", path, err, st, nlink)
		}
	}

	must(t, os.WriteFile(p(a, "near", "f"), []byte("one"), 0o644))
	must(t, os.Rename(p(a, "near", "f"), p(a, "far", "f")))
	same(p(b, "far", "f"), "one", 1)
	must(t, os.Link(p(b, "far", "f"), p(b, "near", "g")))
	same(p(a, "near", "g"), "one", 2)
	same(p(b, "far", "f"), "one", 2)
	must(t, os.Remove(p(a, "far", "f")))
	same(p(b, "near", "g"), "one", 1)
	must(t, os.WriteFile(p(a, "far", "x"), []byte("two"), 0o644))
	must(t, os.Rename(p(b, "near", "g"), p(b, "far", "x")))
	same(p(a, "far", "x"), "one", 1)
	must(t, os.WriteFile(p(a, "far", "x"), []byte("three"), 0o644)) // O_CREAT and O_TRUNC of another rank's file
	same(p(b, "far", "x"), "three", 1)
	must(t, os.Remove(p(b, "far", "x")))

	// Files go back and forth while the ranks die.
	var stop atomic.Bool
	var wg sync.WaitGroup
	moved := [2]int{}
	for i, m := range []string{a, b} {
		wg.Go(func() {
			at, to := "near", "far"
			name := fmt.Sprint("f", i)
			if err := os.WriteFile(p(m, at, name), []byte(name), 0o644); err != nil {
				t.Error(err)
				return
			}
			for ; !stop.Load(); moved[i]++ {
				if err := os.Rename(p(m, at, name), p(m, to, name)); err != nil {
					t.Errorf("move %d: %v", moved[i], err)
					return
				}
				at, to = to, at
			}
		})
	}
	for _, rank := range []int{1, 0} {
		time.Sleep(300 * time.Millisecond)
		c.Kill(held[rank])
	}
	awaitHolders(t, c, 2, 0)
	time.Sleep(300 * time.Millisecond)
	stop.Store(true)
	wg.Wait()
	for i, m := range []string{b, a} {
		name, at := fmt.Sprint("f", i), [2]string{"near", "far"}
		same(p(m, at[moved[i]%2], name), name, 1)
		if _, err := os.Lstat(p(m, at[1-moved[i]%2], name)); !os.IsNotExist(err) {
			t.Errorf("%s is there twice: %v", name, err)
		}
	}
	t.Logf("%v moves", moved)
}
