package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

func setLimit(t *testing.T, dir, xattr string, n int64) {
	t.Helper()
	must(t, os.MkdirAll(dir, 0o777))
	must(t, unix.Setxattr(dir, xattr, strconv.AppendInt(nil, n, 10), 0))
}

func failsWith(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// writeToLimit appends blocks until EDQUOT, and returns how many bytes were accepted.
func writeToLimit(t *testing.T, f *os.File, block int) (total int64) {
	t.Helper()
	for data := make([]byte, block); total < 256<<20; {
		n, err := f.Write(data)
		total += int64(n)
		if err != nil {
			failsWith(t, "the last write", err, syscall.EDQUOT)
			break
		}
	}
	return total
}

// fillQuota is writeToLimit on a new file, of which all accepted bytes must be stored.
func fillQuota(t *testing.T, path string, block int) int64 {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Error(err)
		return 0
	}
	total := writeToLimit(t, f, block)
	var st unix.Stat_t
	if err := errors.Join(f.Sync(), f.Close(), unix.Stat(path, &st)); err != nil || st.Size != total {
		t.Errorf("%s has %d of %d accepted bytes: %v", path, st.Size, total, err)
	}
	return total
}

func wantRoom(t *testing.T, path string, want int64) {
	t.Helper()
	if got := fillQuota(t, path, 64<<10); got != want {
		t.Errorf("%s took %d bytes, want %d", path, got, want)
	}
}

func TestQuotas(t *testing.T) {
	const mib, maxBytes, maxFiles = 1 << 20, wire.QuotaBytesXattr, wire.QuotaFilesXattr
	c := harness.Up(t, harness.Args("--ranks", "3"))
	first, second := c.Mount(), c.Mount()
	run := func(name string, f func(t *testing.T, a, b string)) {
		t.Run(name, func(t *testing.T) {
			must(t, os.Mkdir(filepath.Join(first, name), 0o777))
			f(t, filepath.Join(first, name), filepath.Join(second, name))
		})
	}
	run("values", func(t *testing.T, a, b string) {
		value := make([]byte, 32)
		for text, want := range map[string]string{"4096": "4096", "10G": "10737418240", "2Mi": "2097152", "10 GB": "10737418240", "1.5TiB": "1649267441664", "7\n": "7"} {
			must(t, unix.Setxattr(a, maxBytes, []byte(text), 0))
			if n, err := unix.Getxattr(b, maxBytes, value); err != nil || string(value[:n]) != want {
				t.Errorf("%q reads as %q (%v), want %s", text, value[:max(n, 0)], err, want)
			}
		}
		for _, text := range []string{"", "-1", "many", "1.5", "9223372036854775808", "99999999P"} {
			failsWith(t, "the value "+text, unix.Setxattr(a, maxBytes, []byte(text), 0), syscall.EINVAL)
		}
		must(t, errors.Join(unix.Setxattr(a, maxFiles, []byte("1.5M"), 0), unix.Setxattr(a, "ceph.dir.layout.object_size", []byte("8 MiB"), 0)))
		for xattr, want := range map[string]string{maxFiles: "1500000", "ceph.dir.layout.object_size": "8388608"} {
			if n, err := unix.Getxattr(b, xattr, value); err != nil || string(value[:n]) != want {
				t.Errorf("%s reads as %q (%v), want %s", xattr, value[:max(n, 0)], err, want)
			}
		}
		must(t, errors.Join(unix.Removexattr(a, maxBytes), unix.Removexattr(a, maxFiles)))
		_, err := unix.Getxattr(b, maxBytes, value)
		failsWith(t, "a removed quota", err, syscall.ENODATA)
		must(t, os.WriteFile(b+"/f", make([]byte, 3*mib), 0o644))
		failsWith(t, "a quota on a file", unix.Setxattr(a+"/f", maxBytes, []byte("1"), 0), syscall.EINVAL)
	})
	run("bytes", func(t *testing.T, a, b string) {
		setLimit(t, a, maxBytes, 5*mib)
		wantRoom(t, b+"/f", 5*mib)
		f, err := os.OpenFile(a+"/f", os.O_RDWR, 0)
		must(t, err)
		_, err = f.WriteAt([]byte("overwritten"), mib)
		must(t, err)
		failsWith(t, "truncate", f.Truncate(5*mib+1), syscall.EDQUOT)
		failsWith(t, "fallocate", unix.Fallocate(int(f.Fd()), 0, 5*mib, 1), syscall.EDQUOT)
		failsWith(t, "symlink", os.Symlink("f", a+"/link"), syscall.EDQUOT)
		_, err = unix.CopyFileRange(int(f.Fd()), new(int64(0)), int(f.Fd()), new(int64(5*mib)), mib, 0)
		failsWith(t, "copy_file_range", err, syscall.EDQUOT)
		must(t, errors.Join(f.Truncate(4*mib), f.Close()))
		wantRoom(t, b+"/after-truncate", mib)
		setLimit(t, a, maxBytes, mib)
		must(t, os.Remove(a+"/f"))
		wantRoom(t, b+"/still-full", 0)
		setLimit(t, a, maxBytes, 3*mib)
		wantRoom(t, b+"/after-raise", 2*mib)
	})
	run("files", func(t *testing.T, a, b string) {
		setLimit(t, a, maxFiles, 3) // the directory counts, as in CephFS
		must(t, errors.Join(os.Mkdir(b+"/d", 0o755), os.WriteFile(a+"/d/f", nil, 0o644)))
		failsWith(t, "create", os.WriteFile(b+"/g", nil, 0o644), syscall.EDQUOT)
		failsWith(t, "mkdir", os.Mkdir(a+"/g", 0o755), syscall.EDQUOT)
		failsWith(t, "mkfifo", unix.Mkfifo(b+"/d/g", 0o644), syscall.EDQUOT)
		must(t, errors.Join(os.WriteFile(b+"/d/f", []byte("again"), 0o644), os.Rename(b+"/d/f", b+"/f")))
		must(t, errors.Join(os.Remove(a+"/d"), os.WriteFile(b+"/g", nil, 0o644)))
	})
	run("nested-across-ranks", func(t *testing.T, a, b string) {
		setLimit(t, a, maxBytes, 5*mib)
		setLimit(t, a+"/x/inner", "ceph.dir.pin", 1)
		setLimit(t, a+"/x/inner", maxBytes, 2*mib)
		setLimit(t, a+"/x/inner/y/deep", "ceph.dir.pin", 2)
		wantRoom(t, b+"/x/inner/y/deep/f", 2*mib)
		wantRoom(t, a+"/f", 3*mib)
		setLimit(t, a+"/x/inner", maxBytes, 100*mib)
		wantRoom(t, b+"/x/inner/y/deep/g", 0)
		must(t, os.Rename(b+"/x/inner/y/deep/f", b+"/x/inner/f"))
		failsWith(t, "rename", os.Rename(b+"/f", b+"/x/inner/moved"), syscall.EXDEV)
		failsWith(t, "link", os.Link(b+"/f", second+"/outside"), syscall.EXDEV)

		var st unix.Statfs_t
		must(t, os.Remove(a+"/f"))
		must(t, unix.Statfs(c.Mount("--subdir", "/nested-across-ranks/x/inner/y"), &st))
		unit := uint64(st.Bsize)
		got := [3]uint64{st.Blocks * unit, (st.Blocks - st.Bfree) * unit, st.Bavail * unit}
		if want := [3]uint64{100 * mib, 2 * mib, 3 * mib}; got != want {
			t.Errorf("df shows size, used and available %v, want %v", got, want)
		}
	})
	run("set-under-an-open-file", func(t *testing.T, a, b string) {
		setLimit(t, a+"/d", "ceph.dir.pin", 2)
		f, err := os.Create(b + "/d/f")
		must(t, err)
		must(t, os.Link(b+"/d/f", b+"/second-name"))
		for _, limit := range []int64{1 << 40, 3 * mib} {
			_, err = f.Write(make([]byte, mib))
			must(t, errors.Join(err, f.Sync()))
			setLimit(t, a, maxBytes, limit)
			_, err = unix.Getxattr(b, maxBytes, nil) // its reply follows the notice
			must(t, err)
		}
		if n := writeToLimit(t, f, 64<<10); n != mib {
			t.Errorf("it took %d more bytes, want %d", n, mib)
		}
		must(t, f.Close())
	})
	run("unlinked", func(t *testing.T, a, _ string) {
		setLimit(t, a, maxBytes, 2*mib)
		f, err := os.OpenFile(a, os.O_WRONLY|unix.O_TMPFILE, 0o644)
		must(t, err)
		if n := writeToLimit(t, f, 64<<10); n != 2*mib {
			t.Errorf("a file without a name took %d bytes, want %d", n, 2*mib)
		}
		must(t, unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", f.Fd()), unix.AT_FDCWD, a+"/f", unix.AT_SYMLINK_FOLLOW))
		must(t, f.Close())
		wantRoom(t, a+"/g", 0)
	})
	run("unlinked-by-another-host", func(t *testing.T, a, b string) {
		setLimit(t, a+"/logs", maxBytes, 3*mib)
		f, err := os.Create(a + "/logs/f")
		must(t, errors.Join(err, os.Remove(b+"/logs/f")))
		if n := writeToLimit(t, f, 64<<10); n != 3*mib {
			t.Errorf("it took %d bytes, want %d", n, 3*mib)
		}
		setLimit(t, a+"/other", maxBytes, 3*mib)
		wantRoom(t, a+"/other/f", 3*mib)
		must(t, f.Close())
	})
	run("unlinked-with-readers", func(t *testing.T, a, b string) {
		setLimit(t, a, maxBytes, 5*mib)
		setLimit(t, a+"/d", "ceph.dir.pin", 1)
		var readers []*os.File
		for _, name := range []string{"/here", "/d/there", "/both"} {
			must(t, os.WriteFile(a+name, make([]byte, mib), 0o644))
		}
		for _, path := range []string{a + "/here", b + "/d/there", a + "/both", b + "/both"} {
			f, err := os.Open(path)
			must(t, err)
			readers = append(readers, f)
		}
		must(t, errors.Join(os.Remove(a+"/here"), os.Remove(a+"/d/there"), os.Remove(a+"/both")))
		wantRoom(t, a+"/f", 2*mib)
		for _, f := range readers {
			must(t, f.Close())
		}
		testkit.Await(t, "room after the last close", func() bool { return os.Truncate(a+"/f", 5*mib) == nil })
	})
	withoutDelegations := c.Mount("-o", "dirsync")
	run("unlinked-and-not-open", func(t *testing.T, a, b string) {
		hold := map[string]func(path string) (release func() error){
			"O_PATH": func(path string) func() error {
				fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
				must(t, err)
				return func() error { return unix.Close(fd) }
			},
			"mapping": func(path string) func() error {
				f, err := os.Open(path)
				must(t, err)
				page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ, unix.MAP_SHARED)
				must(t, errors.Join(err, f.Close()))
				return func() error { return unix.Munmap(page) }
			},
		}
		c := filepath.Join(withoutDelegations, filepath.Base(a))
		for how, hold := range hold {
			for i, hosts := range [][3]string{{a, a, a}, {a, a, b}, {b, a, a}, {c, c, a}} {
				dir := fmt.Sprint("/", how, i)
				holder, remover, writer := hosts[0]+dir, hosts[1]+dir, hosts[2]+dir
				setLimit(t, remover, maxBytes, 3*mib)
				for _, name := range []string{"/held", "/cached"} {
					must(t, os.WriteFile(remover+name, make([]byte, mib), 0o644))
				}
				release := hold(holder + "/held")
				must(t, errors.Join(unix.Access(holder+"/cached", 0), os.Remove(remover+"/held"), os.Remove(remover+"/cached")))
				wantRoom(t, writer+"/f", 2*mib)
				must(t, release())
				testkit.Await(t, "room after the last use", func() bool { return os.Truncate(writer+"/f", 3*mib) == nil })
			}
		}
	})
	run("unlinked-while-buffered-elsewhere", func(t *testing.T, a, b string) {
		for i := range 20 { // the writer's flush races with the holder's report
			dir := fmt.Sprint("/", i)
			setLimit(t, a+dir, maxBytes, 3*mib)
			must(t, os.WriteFile(a+dir+"/held", make([]byte, mib), 0o644))
			fd, err := unix.Open(b+dir+"/held", unix.O_PATH|unix.O_CLOEXEC, 0)
			must(t, errors.Join(err, os.Remove(a+dir+"/held")))
			wantRoom(t, a+dir+"/f", 2*mib)
			must(t, errors.Join(unix.Close(fd), os.Remove(a+dir+"/f")))
		}
	})
	run("removed-working-directory", func(t *testing.T, a, b string) {
		for i, remover := range []string{a, b} {
			dir := fmt.Sprint("/", i)
			setLimit(t, a+dir, maxFiles, 10)
			must(t, errors.Join(os.Mkdir(a+dir+"/cwd", 0o755), os.Mkdir(a+dir+"/cached", 0o755)))
			failsWith(t, "a name to cache", unix.Access(a+dir+"/cached/none", 0), syscall.ENOENT)
			user := exec.Command("sleep", "600")
			user.Dir = a + dir + "/cwd"
			must(t, user.Start())
			must(t, errors.Join(os.Remove(remover+dir+"/cwd"), os.Remove(remover+dir+"/cached")))
			made := 0
			for os.Mkdir(fmt.Sprint(b, dir, "/d", made), 0o755) == nil {
				made++
			}
			if made != 8 { // the quota's own directory counts too
				t.Errorf("%d directories fit beside one that is in use, want 8", made)
			}
			must(t, user.Process.Kill())
			if user.Wait() == nil {
				t.Error("the directory's user ended by itself")
			}
			testkit.Await(t, "room after the last use", func() bool { return os.Mkdir(b+dir+"/last", 0o755) == nil })
		}
	})
	run("unlinked-while-idle", func(t *testing.T, a, _ string) {
		setLimit(t, a, maxBytes, 3*mib)
		must(t, os.WriteFile(a+"/f", make([]byte, mib), 0o644))
		f, err := os.Open(c.Mount("--caps-wanted-delay", "100ms") + "/unlinked-while-idle/f")
		must(t, err)
		const idle = time.Second // the mount's ticks skip the file by then
		time.Sleep(idle)
		must(t, os.Remove(a+"/f"))
		time.Sleep(idle)
		wantRoom(t, a+"/g", 2*mib)
		must(t, f.Close())
	})
	run("buffered-when-set", func(t *testing.T, a, _ string) {
		f, err := os.Create(a + "/f")
		must(t, err)
		_, err = f.Write(make([]byte, 15*mib))
		must(t, err)
		setLimit(t, a, maxBytes, 20*mib)
		if n := writeToLimit(t, f, mib); n != 5*mib {
			t.Errorf("it took %d more bytes, want %d", n, 5*mib)
		}
		must(t, f.Close())
	})
	run("xattrs", func(t *testing.T, a, b string) {
		setLimit(t, a, maxBytes, 3000)
		must(t, os.WriteFile(a+"/f", nil, 0o644))
		value := make([]byte, 1000-len("user.a"))
		must(t, errors.Join(unix.Setxattr(a, "user.a", value, 0), unix.Setxattr(b+"/f", "user.a", value, 0),
			unix.Setxattr(a+"/f", "user.b", value, 0)))
		failsWith(t, "one more xattr", unix.Setxattr(b+"/f", "user.c", nil, 0), syscall.EDQUOT)
		failsWith(t, "a write", os.WriteFile(a+"/f", []byte{1}, 0o644), syscall.EDQUOT)
		must(t, errors.Join(unix.Setxattr(b+"/f", "user.b", value, 0), unix.Removexattr(a, "user.a")))
		if n := fillQuota(t, b+"/g", 100); n != 1000 {
			t.Errorf("a removed xattr made room for %d bytes, want 1000", n)
		}
	})
	run("inherited-acls", func(t *testing.T, a, b string) {
		const access, inherited = "system.posix_acl_access", "system.posix_acl_default"
		acl := []byte{2, 0, 0, 0}
		for _, tag := range []byte{1, 2, 4, 0x10, 0x20} {
			acl = append(acl, tag, 0, 7, 0, 9, 0, 0, 0)
		}
		setLimit(t, a, maxBytes, int64(len(inherited)+len(acl)+2*(len(access)+len(acl))))
		must(t, unix.Setxattr(a, inherited, acl, 0))
		must(t, errors.Join(os.WriteFile(a+"/1", nil, 0o644), os.WriteFile(b+"/2", nil, 0o644)))
		failsWith(t, "the third create", os.WriteFile(a+"/3", nil, 0o644), syscall.EDQUOT)
	})
	run("refusals-beside-a-writer", func(t *testing.T, a, b string) {
		setLimit(t, a, maxBytes, 100*mib)
		writer, err := os.Create(c.Mount("--dirty-expire", "1m") + "/refusals-beside-a-writer/f")
		must(t, err)
		_, err = writer.Write(make([]byte, mib))
		must(t, errors.Join(err, os.WriteFile(b+"/job", nil, 0o644)))
		for range 50 {
			failsWith(t, "a truncation", os.Truncate(b+"/job", 101*mib), syscall.EDQUOT)
		}
		value := make([]byte, 32)
		n, err := unix.Getxattr(b, "ceph.dir.rbytes", value)
		must(t, errors.Join(err, writer.Close()))
		if string(value[:n]) != "0" {
			t.Errorf("the refusals have flushed %s bytes of the writer", value[:n])
		}
	})
	run("links", func(t *testing.T, a, b string) {
		setLimit(t, a, maxFiles, 4)
		must(t, errors.Join(os.WriteFile(a+"/f", nil, 0o644), os.Link(a+"/f", a+"/1"), os.Link(b+"/f", b+"/2")))
		failsWith(t, "the third link", os.Link(a+"/f", a+"/3"), syscall.EDQUOT)
		must(t, errors.Join(os.Remove(b+"/f"), os.Link(a+"/1", a+"/3")))
	})
	run("older-links", func(t *testing.T, a, _ string) {
		must(t, errors.Join(os.Mkdir(a+"/q", 0o755), os.WriteFile(a+"/f", nil, 0o644), os.Link(a+"/f", a+"/q/f")))
		setLimit(t, a+"/q", maxBytes, mib)
		must(t, os.Link(a+"/q/f", a+"/q/g"))
	})
	run("shared-file", func(t *testing.T, a, b string) {
		const block = 512 << 10
		setLimit(t, a, maxBytes, 8*block)
		var files [2]*os.File
		for i, dir := range []string{a, b} {
			var err error
			files[i], err = os.OpenFile(dir+"/f", os.O_WRONLY|os.O_CREATE, 0o644)
			must(t, err)
		}
		for i := range int64(8) {
			_, err := files[i%2].WriteAt(make([]byte, block), i*block)
			must(t, err)
		}
		must(t, errors.Join(files[0].Close(), files[1].Close()))
	})
	run("eight-mounts", func(t *testing.T, a, _ string) {
		const byteLimit, fileLimit, block = 48 * mib, 300, 128 << 10
		setLimit(t, a, maxBytes, byteLimit)
		setLimit(t, a, maxFiles, fileLimit)
		var dirs []string
		for i := range int64(8) {
			setLimit(t, fmt.Sprint(a, "/", i), "ceph.dir.pin", i%3)
			dirs = append(dirs, fmt.Sprint(c.Mount(), "/eight-mounts/", i))
		}
		var written, created atomic.Int64
		var wg sync.WaitGroup
		for _, dir := range dirs {
			wg.Go(func() { written.Add(fillQuota(t, dir+"/data", block)) })
		}
		setLimit(t, a, "ceph.dir.pin", 1)
		wg.Wait()
		for _, dir := range dirs {
			wg.Go(func() {
				for i := range fileLimit {
					if err := os.WriteFile(fmt.Sprint(dir, "/", i), nil, 0o644); err != nil {
						failsWith(t, "the last create", err, syscall.EDQUOT)
						return
					}
					created.Add(1)
				}
			})
		}
		wg.Wait()
		overBytes, overFiles := written.Load()-byteLimit, created.Load()+1+2*8-fileLimit
		t.Logf("overshoot: %d bytes, %d files", overBytes, overFiles)
		if overBytes > 4*mib || overBytes < -8*block || overFiles > fileLimit/100 || overFiles < -8 {
			t.Error("the mounts did not stop at the limits")
		}
	})
}

func TestQuotaSurvivesFailover(t *testing.T) {
	c := harness.Up(t, harness.Args("--standbys", "1"))
	a, b := c.Mount()+"/q", c.Mount()+"/q"
	setLimit(t, a, wire.QuotaBytesXattr, 32<<20)
	f, err := os.Create(a + "/f")
	must(t, err)
	_, err = f.Write(make([]byte, 1<<20)) // it now holds an allowance
	must(t, errors.Join(err, f.Sync()))
	c.Kill("mds.a")
	wantRoom(t, b+"/g", 31<<20)
	if n := writeToLimit(t, f, 64<<10); n != 0 {
		t.Errorf("the old allowance took %d more bytes", n)
	}
	must(t, f.Close())
}
