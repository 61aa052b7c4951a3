package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// onBoth runs fn for both hosts at once.
func (h hostPair) onBoth(fn func(host int, path string) error) error {
	var g errgroup.Group
	for host, path := range h {
		g.Go(func() error { return fn(host, path) })
	}
	return g.Wait()
}

// expectNoExpiredTimers fails if a mount has waited for the timeout of a name.
func expectNoExpiredTimers(t *testing.T, c *harness.Cluster) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(c.Dir, "log", "mount*"))
	if err != nil || len(logs) == 0 {
		t.Fatalf("no logs of mounts: %v", err)
	}
	for _, log := range logs {
		text, err := os.ReadFile(log)
		must(t, err)
		if n := strings.Count(string(text), "names expired by time"); n > 0 {
			t.Errorf("%s: %d waits for a timeout", log, n)
		}
	}
}

// Each host holds the lock of the directory while it waits for the other one to give a name back.
func TestCrossedChangesWaitForNoTimer(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	changes := []struct {
		name   string
		change func(dir, own string) error
		want   []string
	}{
		{"mkdir", func(dir, _ string) error { return os.MkdirAll(dir+"/new0/a/b", 0o755) }, []string{"0", "1", "new0"}},
		{"create", func(dir, own string) error { return os.WriteFile(dir+"/new"+own, nil, 0o644) }, []string{"0", "1", "new0", "new1"}},
		{"unlink", func(dir, own string) error { return unix.Unlink(dir + "/" + own) }, nil},
		{"rename", func(dir, own string) error { return unix.Rename(dir+"/"+own, dir+"/new"+own) }, []string{"new0", "new1"}},
	}
	present := func(dir string) []string {
		return slices.DeleteFunc([]string{"0", "1", "new0", "new1"}, func(name string) bool {
			return unix.Access(dir+"/"+name, unix.F_OK) == unix.ENOENT
		})
	}
	rounds := 5 * len(changes)
	for i := range rounds {
		dir := mounts.join(fmt.Sprint(i))[0]
		must(t, errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(dir+"/0", nil, 0o644), os.WriteFile(dir+"/1", nil, 0o644)))
		must(t, os.Chown(dir, i%3, 0)) // the kernel reads the ACL of another user's directory
	}
	time.Sleep(time.Second) // names get timeouts only in a quiet directory
	for i := range rounds {
		dir, x := mounts.join(fmt.Sprint(i)), changes[i%len(changes)]
		present(dir[0])
		present(dir[1])
		must(t, dir.onBoth(func(host int, path string) error { return x.change(path, fmt.Sprint(host)) }))
		for _, path := range dir {
			if got := present(path); !slices.Equal(got, x.want) {
				t.Errorf("%s has %v after %s, want %v", path, got, x.name, x.want)
			}
		}
	}
	expectNoExpiredTimers(t, c)
}

// A directory that another host removes during a call is ENOENT, as on one host.
func TestSameNamesGiveOnlyLocalErrors(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2"))
	dir := hostPair{c.Mount(), c.Mount()}.join("d")
	must(t, errors.Join(os.Mkdir(dir[0], 0o755), unix.Setxattr(dir[0], "ceph.dir.pin.random", []byte("0.5"), 0)))
	work := func(_ int, d string) error {
		for range 30 {
			if err := os.WriteFile(d+"/x", []byte("1"), 0o644); err != nil {
				return err
			}
			for _, err := range []error{
				os.Rename(d+"/x", d+"/y"), os.Remove(d + "/y"), os.MkdirAll(d+"/t/u/v", 0o755),
				os.WriteFile(d+"/t/u/v/f", []byte("1"), 0o644), os.RemoveAll(d + "/t"),
			} {
				if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, os.ErrExist) {
					return err
				}
			}
		}
		return nil
	}
	must(t, dir.onBoth(func(int, string) error { return dir.onBoth(work) }))
	expectNoExpiredTimers(t, c)
}

// The path of an open directory is that of its dentry, like the result of getcwd.
func TestDirectoryPathFollowsARemoteRename(t *testing.T) {
	c := harness.Up(t)
	mounts := hostPair{c.Mount(), c.Mount()}
	for _, to := range []string{"a/old", "b/old"} {
		for _, visits := range [][]string{{to, "a/run", to}, {"a/run", to}} {
			mounts.run(t, fmt.Sprint(to, len(visits)), func(t *testing.T, dir hostPair) {
				must(t, errors.Join(os.MkdirAll(dir[0]+"/a/run/out", 0o755), os.Mkdir(dir[0]+"/b", 0o755)))
				out, err := os.Open(dir[0] + "/a/run/out")
				must(t, err)
				defer func() { must(t, out.Close()) }()
				must(t, errors.Join(os.Rename(dir[1]+"/a/run", dir[1]+"/"+to), os.MkdirAll(dir[1]+"/a/run/out", 0o755)))
				for _, path := range visits {
					_, err := os.ReadDir(filepath.Join(dir[0], path, "out"))
					must(t, err)
				}
				got, err := os.Readlink(fmt.Sprint("/proc/self/fd/", out.Fd()))
				if want := filepath.Join(dir[0], to, "out"); err != nil || got != want {
					t.Errorf("the path is %q, %v; want %q", got, err, want)
				}
			})
		}
	}
	// Inside a rename the kernel cannot move a dentry between parents.
	mounts.run(t, "renamed again", func(t *testing.T, dir hostPair) {
		must(t, errors.Join(os.MkdirAll(dir[0]+"/a/d", 0o755), os.Mkdir(dir[0]+"/b", 0o755)))
		for range 5 {
			must(t, unix.Rename(dir[1]+"/a/d", dir[1]+"/b/d"))
			must(t, unix.Rename(dir[0]+"/b/d", dir[0]+"/a/d"))
		}
	})
}

func TestOpenInodesThatAnotherHostRemoved(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2"))
	a, b := c.Mount(), c.Mount()
	f := openUntilEnd(t, a+"/f", os.O_RDWR)
	must(t, os.Remove(b+"/f"))
	if err := unix.Linkat(int(f.Fd()), "", unix.AT_FDCWD, a+"/g", unix.AT_EMPTY_PATH); err != unix.ENOENT {
		t.Errorf("a new name for the file: %v, want ENOENT", err)
	}

	must(t, os.Mkdir(a+"/d", 0o755))
	dir := openOPath(t, a+"/d")
	must(t, errors.Join(setPin(b+"/d", "1"), os.Remove(b+"/d")))
	c.Unmount(b) // its cap would keep the directory
	var st unix.Stat_t
	if err := unix.Fstat(dir, &st); err != nil || st.Nlink != 0 {
		t.Errorf("the directory has %d links, %v; want 0", st.Nlink, err)
	}
	if err := unix.Mkdirat(dir, "x", 0o755); err != unix.ENOENT {
		t.Errorf("mkdir in the directory: %v, want ENOENT", err)
	}
}
