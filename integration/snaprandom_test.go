package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// Random changes run on two mounts and on ext4. Each snapshot must equal ext4 at that moment, and a
// mirror, a restore and a clone must equal their snapshot. The seeds are those of TestDifferential.
// Odd ones migrate directories. Every fourth uses larger, striped files in an erasure-coded pool, with keys.
func TestLongSnapshotsMatchExt4(t *testing.T) {
	from := seeds.First(t)
	for seed := from; seed < from+differSetting(t, "SCALE", 1); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			opts := []harness.Option{harness.Args("--mds-dir-split", "100"), harness.Limit(15 * time.Minute)}
			if seed%2 == 1 {
				opts = append(opts, harness.Among(3))
			} else if seed%4 == 0 {
				opts = append(opts, harness.Secure())
			}
			c := snapCluster(t, opts...)
			r := &randomTree{t: t, c: c, rng: rand.New(rand.NewPCG(seed, 37)), local: mkdir(t, ext4Dir(t)+"/top"),
				mounts: [2]string{mkdir(t, c.Mount()+"/top"), c.Mount() + "/top"}, coded: seed%4 == 0}
			r.run()
		})
	}
}

// randomTree has the directories "in", of which it takes snapshots, and "out".
type randomTree struct {
	t      *testing.T
	c      *harness.Cluster
	rng    *rand.Rand
	local  string
	mounts [2]string
	coded  bool
	taken  []expectedSnapshot
}

type expectedSnapshot struct {
	path    string // below a mount's top
	entries treetest.Tree
}

// What must be equal between a mount and ext4, and between a snapshot and its copy.
const (
	asOnExt4 = treetest.Owner | treetest.HardLinks | treetest.Contents | treetest.Xattrs
	asCopied = asOnExt4 | treetest.Mtime
)

func (r *randomTree) mount() string { return r.mounts[r.rng.IntN(2)] }

func (r *randomTree) run() {
	t, rounds, layout := r.t, 8, "stripe_unit=65536 object_size=65536"
	if r.coded {
		layout = "stripe_unit=65536 stripe_count=2 object_size=262144"
		r.c.Must("config", "set", "ec_after", "1ms")
		r.c.Must("pool", "set", "data", "ec", "2+1")
	}
	must(t, unix.Setxattr(r.mounts[0], wire.DirLayoutXattr, []byte(layout), 0))
	sh(t, r.local, `mkdir in out "$1"/in "$1"/out`, r.mounts[0])
	mirror := filepath.Dir(r.mounts[1]) + "/mirror"
	for round := range rounds {
		for range 5 + r.rng.IntN(60) {
			r.change()
		}
		s := expectedSnapshot{fmt.Sprint("/in/.snap/", round), treetest.Read(t, r.local+"/in", asOnExt4)}
		must(t, os.Mkdir(r.mount()+s.path, 0o755))
		r.taken = append(r.taken, s)
		t.Logf("mirror %s", s.path)
		r.c.Must("mirror", r.mounts[0]+"/in", mirror)
		treetest.Equal(r.t, treetest.Read(t, mirror, asCopied), treetest.Read(t, r.mount()+s.path, asCopied))
		r.useOldSnapshot(round)
	}
	if r.coded {
		awaitCoding(t, r.c, "all is encoded", encodedAtLeast(1<<20))
	}
	fresh := r.c.Mount() + "/top"
	for _, s := range r.taken {
		r.check(fresh, s)
	}
	treetest.Equal(r.t, treetest.Read(t, fresh, asOnExt4), treetest.Read(t, r.local, asOnExt4))
	r.c.Must("fsck")
	sh(t, filepath.Dir(fresh), "rmdir top/in/.snap/* mirror/.snap/*; rm -r top mirror")
	awaitNoSnapshots(t, r.c)
}

func (r *randomTree) check(mount string, s expectedSnapshot) {
	r.t.Logf("read %s", s.path)
	treetest.Equal(r.t, treetest.Read(r.t, mount+s.path, asOnExt4), s.entries)
}

// useOldSnapshot reads one, and then deletes, restores or clones it.
func (r *randomTree) useOldSnapshot(round int) {
	t, m, i := r.t, r.mount(), r.rng.IntN(len(r.taken))
	s := r.taken[i]
	r.check(m, s)
	switch r.rng.IntN(4) {
	case 0:
		must(t, os.Remove(m+s.path))
		r.taken = slices.Delete(r.taken, i, i+1)
	case 1:
		t.Logf("restore %s", s.path)
		r.c.Must("snap", "restore", m+s.path)
		treetest.Equal(r.t, treetest.Read(t, r.mount()+"/in", asCopied), treetest.Read(t, m+s.path, asCopied))
		sh(t, r.local, `rm -r in out; cp -a "$1"/in "$1"/out .`, m) // files with links in both have changed in both
	case 2:
		if len(s.entries) > 300 {
			return
		}
		clone := fmt.Sprint("/in/clone", round)
		t.Logf("clone %s to %s", s.path, clone)
		r.c.Must("snap", "clone", m+s.path, m+clone)
		treetest.Equal(r.t, treetest.Read(t, r.mount()+clone, asCopied), treetest.Read(t, m+s.path, asCopied))
		sh(t, r.local, `cp -a "$1" "$2"`, m+s.path, r.local+clone)
	}
}

// names lists directories and other entries, except for most of those that only make a directory large.
func (r *randomTree) names() (dirs, files []string) {
	must(r.t, filepath.WalkDir(r.local, func(path string, e fs.DirEntry, err error) error {
		switch name := strings.TrimPrefix(path, r.local); {
		case err != nil || name == "":
			return err
		case e.IsDir():
			dirs = append(dirs, name)
		case !strings.HasPrefix(e.Name(), "many") || strings.HasSuffix(name, "00"):
			files = append(files, name)
		}
		return nil
	}))
	return dirs, files
}

// change makes one call, which must end alike on both sides.
func (r *randomTree) change() {
	what, call := r.choose()
	r.t.Log(what)
	errno := func(err error) syscall.Errno {
		e, isErrno := errors.AsType[syscall.Errno](err)
		if !isErrno {
			must(r.t, err)
		}
		return e
	}
	if got, want := errno(call(r.mount())), errno(call(r.local)); got != want {
		r.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func (r *randomTree) choose() (what string, call func(top string) error) {
	dirs, files := r.names()
	pick := func(list []string) string { return list[r.rng.IntN(len(list))] }
	dir, fresh := pick(dirs), fmt.Sprint(pick(dirs), "/", r.rng.IntN(6))
	file := pick(append(files, fresh))
	movable := pick(append(slices.DeleteFunc(dirs, func(d string) bool { return d == "/in" || d == "/out" }), file))
	off, size, value := r.rng.Int64N(1<<r.rng.IntN(19)), 1+r.rng.IntN(1<<r.rng.IntN(18)), byte(1+r.rng.IntN(255))
	if r.coded && value%2 == 0 {
		size += 600_000
	}
	edit := func(name string, change func(*os.File) error) func(string) error {
		return func(top string) error {
			f, err := os.OpenFile(top+name, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o644)
			if err != nil {
				return err
			}
			return errors.Join(change(f), f.Close())
		}
	}
	write := func(f *os.File) error {
		_, err := f.WriteAt(bytes.Repeat([]byte{value}, size), off)
		return err
	}
	switch r.rng.IntN(19) {
	case 0, 1:
		return "mkdir " + fresh, func(top string) error { return unix.Mkdir(top+fresh, 0o755) }
	case 2, 3:
		return fmt.Sprint("write ", fresh, " ", off, size), edit(fresh, write)
	case 4, 5:
		return fmt.Sprint("write ", file, " ", off, size), edit(file, write)
	case 6:
		return fmt.Sprint("write and set the mtime back ", file, " ", off, size), edit(file, func(f *os.File) error {
			info, err := f.Stat()
			if err != nil {
				return err
			}
			return errors.Join(write(f), os.Chtimes(f.Name(), time.Time{}, info.ModTime()))
		})
	case 7:
		return fmt.Sprint("truncate ", file, " ", off), edit(file, func(f *os.File) error { return f.Truncate(off) })
	case 8:
		return fmt.Sprint("punch ", file, " ", off, size), edit(file, func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, int64(size))
		})
	case 9, 10:
		return "link " + file + " " + fresh, func(top string) error { return unix.Link(top+file, top+fresh) }
	case 11:
		return "symlink " + fresh, func(top string) error { return unix.Symlink(fmt.Sprint("nowhere", value), top+fresh) }
	case 12:
		name := pick([]string{file, file, movable})
		return "remove " + name, func(top string) error { return os.Remove(top + name) }
	case 13, 14:
		from, to := pick([]string{file, movable}), pick([]string{fresh, fresh, file})
		return "rename " + from + " " + to, func(top string) error { return unix.Rename(top+from, top+to) }
	case 15:
		return "exchange " + file + " " + movable, func(top string) error {
			return unix.Renameat2(unix.AT_FDCWD, top+file, unix.AT_FDCWD, top+movable, unix.RENAME_EXCHANGE)
		}
	case 16:
		name := pick([]string{file, dir})
		return "chown " + name, func(top string) error { return unix.Lchown(top+name, int(value), int(value)) }
	case 17:
		name := pick([]string{file, dir})
		return "setxattr " + name, func(top string) error { return unix.Lsetxattr(top+name, "user.a", []byte{value}, 0) }
	}
	if crowded, err := filepath.Glob(r.local + dir + "/many*"); err != nil || len(crowded) > 0 || value%4 != 0 {
		must(r.t, err)
		return "thin out " + dir, func(top string) (err error) {
			for _, name := range crowded[min(3, len(crowded)):] {
				err = errors.Join(err, os.RemoveAll(top+strings.TrimPrefix(name, r.local)))
			}
			return err
		}
	}
	return "crowd " + dir, func(top string) (err error) {
		for i := range 220 {
			err = errors.Join(err, edit(fmt.Sprint(dir, "/many", i), func(*os.File) error { return nil })(top))
		}
		return err
	}
}
