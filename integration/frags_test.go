package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// A directory that is divided and joined again while two mounts make, rename and remove files in it and a third
// lists it: what was there all the time is in every listing, once. The rank is killed on the way. In the end the
// directory is emptied and removed; the harness has fsck look at what is left.
func TestADirectoryIsDivided(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--standbys", "1", "--mds-dir-split", "100"))
	a, b, l := c.Mount(), c.Mount(), c.Mount()
	const fixed, moving = 150, 400
	must(t, os.Mkdir(filepath.Join(a, "d"), 0o755))
	for i := range fixed {
		must(t, os.WriteFile(filepath.Join(a, "d", fmt.Sprint("fixed", i)), nil, 0o644))
	}
	list := func() (there, other int) {
		names, err := os.ReadDir(filepath.Join(l, "d"))
		if err != nil {
			t.Error(err)
			return fixed, 0
		}
		seen := map[string]bool{}
		for _, e := range names {
			if seen[e.Name()] {
				t.Errorf("%s is shown twice", e.Name())
			}
			seen[e.Name()] = true
		}
		for i := range fixed {
			if seen[fmt.Sprint("fixed", i)] {
				there++
			}
		}
		return there, len(names) - there
	}

	var stop atomic.Bool
	var lister, work sync.WaitGroup
	lister.Go(func() {
		for n := 0; !stop.Load() || n < 3; n++ {
			if there, _ := list(); there != fixed {
				t.Errorf("listing %d shows %d of %d names that were there all the time", n, there, fixed)
				return
			}
		}
	})
	for k, m := range []string{a, b} {
		work.Go(func() {
			name := func(what string, i int) string { return filepath.Join(m, "d", fmt.Sprint(what, k, "-", i)) }
			for i := range moving {
				if err := os.WriteFile(name("new", i), []byte("x"), 0o644); err != nil {
					t.Error(err)
				}
				if i%2 == 0 {
					if err := os.Rename(name("new", i), name("other", i)); err != nil {
						t.Error(err)
					}
				}
				if i == moving/2 && k == 0 {
					c.Kill("mds.a")
				}
			}
		})
	}
	work.Wait()
	if there, other := list(); there != fixed || other != 2*moving {
		t.Errorf("%d and %d names, should be %d and %d", there, other, fixed, 2*moving)
	}
	if fi, err := os.Stat(filepath.Join(b, "d")); err != nil || fi.Size() != fixed+2*moving {
		t.Errorf("%v, %v", fi, err)
	}
	stop.Store(true)
	lister.Wait()
	must(t, os.RemoveAll(filepath.Join(b, "d")))
	if _, err := os.Stat(filepath.Join(a, "d")); !os.IsNotExist(err) {
		t.Errorf("the directory is still there: %v", err)
	}
}

// A directory with more names than may stand still together is handed over by its fragments, and leaves a rank that is to stop.
// Who works in it meanwhile sees one directory.
func TestALargeDirectoryChangesItsRank(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--mds-dir-split", "100", "--mds-freeze-names", "100"))
	a, b := c.Mount(), c.Mount()
	awaitHolders(t, c, 2, 0)
	const names = 1500
	file := func(m string, i int) string { return filepath.Join(m, "big", fmt.Sprint("f", i)) }
	must(t, os.Mkdir(filepath.Join(a, "big"), 0o755))
	for i := range names {
		must(t, os.WriteFile(file(a, i), nil, 0o644))
	}
	var stop atomic.Bool
	var work sync.WaitGroup
	made := names
	work.Go(func() {
		for ; !stop.Load() && !t.Failed(); made++ {
			if err := os.WriteFile(file(b, made), fmt.Append(nil, made), 0o644); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(file(a, made)); err != nil {
				t.Errorf("not there through the other mount: %v", err)
			}
		}
	})
	defer work.Wait()
	defer stop.Store(true)
	testkit.Await(t, "it is rank 1's", func() bool {
		err := setPin(filepath.Join(a, "big"), "1")
		if err != nil && !errors.Is(err, syscall.EBUSY) {
			t.Fatal(err)
		}
		return err == nil
	})
	if out := c.Must("fs", "subtrees", "--dir", c.Dir); !strings.Contains(out, "rank 1   /big") {
		t.Errorf("fs subtrees says\n%s", out)
	}
	c.Must("fs", "set", "ranks", "1")
	awaitHolders(t, c, 1, 1)
	stop.Store(true)
	work.Wait()
	for _, m := range []string{a, b, c.Mount()} {
		list, err := os.ReadDir(filepath.Join(m, "big"))
		if fi, e := os.Stat(filepath.Join(m, "big")); err != nil || e != nil || len(list) != made || fi.Size() != int64(made) {
			t.Errorf("%d names are listed, %d were made: %v, %v, %v", len(list), made, fi, err, e)
		}
	}
}
