package integration

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func asyncOps(t *testing.T, c *harness.Cluster, mnt string) int {
	t.Helper()
	return mountCounter(t, c, mnt, "mount_async_ops_total")
}

const accessACL, defaultACL = "system.posix_acl_access", "system.posix_acl_default"

// aclOf encodes an ACL with the permissions of mode, and perhaps with a named user.
func aclOf(mode uint32, named bool) []byte {
	b := []byte{2, 0, 0, 0}
	add := func(tag byte, perm, id uint32) {
		b = binary.LittleEndian.AppendUint32(append(b, tag, 0, byte(perm&7), 0), id)
	}
	add(0x01, mode>>6, math.MaxUint32)
	if named {
		add(0x02, mode>>9, 1000)
	}
	add(0x04, mode>>3, math.MaxUint32)
	if named {
		add(0x10, mode>>4, math.MaxUint32)
	}
	add(0x20, mode, math.MaxUint32)
	return b
}

// randomChange returns an operation below root that a delegation may cover. Many fail.
func randomChange(r *rand.Rand) func(root string) error {
	name := func() string {
		return filepath.Join([]string{"", "", "d0", "d1"}[r.IntN(4)], fmt.Sprint("f", r.IntN(5)))
	}
	p, q, dir := name(), name(), fmt.Sprint("d", r.IntN(2))
	mode, id, value := uint32(r.IntN(0o10000)), r.IntN(3), []byte(strconv.Itoa(r.IntN(1000)))
	times := []unix.Timespec{{Sec: int64(mode)}, {Sec: int64(mode), Nsec: []int64{5, unix.UTIME_NOW, unix.UTIME_OMIT}[id]}}
	acl := aclOf(mode, id > 0)
	changes := []func(p, q, dir string) error{
		func(p, _, _ string) error { return os.WriteFile(p, value, fs.FileMode(mode&0o777)) },
		func(p, _, _ string) error { return unix.Mknod(p, unix.S_IFREG|mode, 0) },
		func(p, _, _ string) error { return unix.Symlink("f0", p+"l") },
		func(p, _, _ string) error { return unix.Unlink(p + "l") },
		func(p, _, _ string) error { return unix.Mkfifo(p+"l", mode) },
		func(p, _, _ string) error { return unix.Unlink(p) },
		func(p, _, _ string) error { return unix.Unlink(p) },
		func(p, q, _ string) error { return unix.Rename(p, q) },
		func(_, _, dir string) error { return unix.Mkdir(dir, mode) },
		func(_, _, dir string) error { return unix.Rmdir(dir) },
		func(_, _, dir string) error { return unix.Chmod(dir, mode) },
		func(_, _, dir string) error { return unix.Chown(dir, id, id+1) },
		func(p, _, _ string) error { return unix.Chmod(p, mode) },
		func(p, _, _ string) error { return unix.Chown(p, id, -1) },
		func(p, _, _ string) error { return unix.Setxattr(p, fmt.Sprint("user.", id), value, int(mode%3)) },
		func(p, _, _ string) error { return unix.Removexattr(p, fmt.Sprint("user.", id)) },
		func(p, q, _ string) error { return unix.Link(p, q) },
		func(p, _, _ string) error { return unix.UtimesNano(p, times) },
		func(_, _, dir string) error { return unix.UtimesNano(dir, times) },
		func(p, _, _ string) error { return unix.Setxattr(p, accessACL, acl, 0) },
		func(p, _, _ string) error { return unix.Removexattr(p, accessACL) },
		func(_, _, dir string) error { return unix.Setxattr(dir, defaultACL, acl, 0) },
		func(_, _, dir string) error { return unix.Removexattr(dir, defaultACL) },
	}
	change := changes[r.IntN(len(changes))]
	return func(root string) error {
		return change(filepath.Join(root, p), filepath.Join(root, q), filepath.Join(root, dir))
	}
}

// changeBoth runs n random operations below dir and below a local directory.
func changeBoth(r *rand.Rand, n int, dir, local string) error {
	for i := range n {
		change := randomChange(r)
		var got, want syscall.Errno
		errors.As(change(dir), &got)
		errors.As(change(local), &want)
		if got != want {
			return fmt.Errorf("operation %d in %s: %v, want %v", i, dir, got, want)
		}
	}
	return nil
}

func TestAsyncOperationsAgreeWithLocalOnes(t *testing.T) {
	c := harness.Up(t)
	a, b, local := c.Mount("-o", "restart"), c.Mount(), t.TempDir()
	for seed := range uint64(30) {
		name := fmt.Sprint(seed)
		dir, oracle := mkdir(t, filepath.Join(a, name)), mkdir(t, filepath.Join(local, name))
		must(t, changeBoth(rand.New(rand.NewPCG(seed, 0)), 200, dir, oracle))
		if seed%2 == 0 { // else the other mount looks while requests are still queued
			own := treetest.Read(t, dir, delegatedAttrs|treetest.Identity)
			treetest.Equal(t, treetest.Read(t, filepath.Join(b, name), delegatedAttrs|treetest.Identity), own)
		}
		treetest.Equal(t, readPortable(t, filepath.Join(b, name)), readPortable(t, oracle))
		treetest.Equal(t, readPortable(t, dir), readPortable(t, oracle))
	}
	if n := asyncOps(t, c, a); n < 1000 {
		t.Errorf("only %d operations were asynchronous", n)
	}
}

// Each way of looking must recall what the first mount has not sent yet.
func TestAsyncOperationsAreSeenAtOnce(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2"))
	a, b := c.Mount(), c.Mount()
	const files = 20
	for name, look := range map[string]func(top string) bool{
		"lookup": func(top string) bool { return unix.Access(top+"/d/19", 0) == nil },
		"list":   func(top string) bool { return countNames(t, top+"/d") == files },
		"stat":   func(top string) bool { return lstatOf(t, top+"/d").Size == files },
		"create": func(top string) bool { return errors.Is(unix.Mkdir(top+"/d/19", 0o755), unix.EEXIST) },
		"rfiles": func(top string) bool { return vxattr(t, top, "rfiles") == strconv.Itoa(files) },
		"move":   func(top string) bool { return setPin(top, "1") == nil && countNames(t, top+"/d") == files },
	} {
		round := 0
		testkit.Await(t, name+": operations are asynchronous", func() bool {
			round++
			top := fmt.Sprint(name, round)
			dir := mkdir(t, filepath.Join(mkdir(t, filepath.Join(a, top)), "d"))
			before := asyncOps(t, c, a)
			for i := range files {
				must(t, unix.Mknod(filepath.Join(dir, strconv.Itoa(i)), unix.S_IFREG|0o644, 0))
			}
			if !look(filepath.Join(b, top)) {
				t.Fatalf("%s: the other mount misses a change", name)
			}
			return asyncOps(t, c, a)-before >= files/2
		})
	}
}

func TestAsyncOperationsSurviveFailover(t *testing.T) {
	c := harness.Up(t, harness.Args("--standbys", "1"))
	a, b, local := c.Mount(), c.Mount(), t.TempDir()
	holder := awaitHolders(t, c, 1, 1)[0]
	dir := mkdir(t, filepath.Join(a, "d"))
	r := rand.New(rand.NewPCG(1, 0))
	local = mkdir(t, filepath.Join(local, "d"))
	must(t, changeBoth(r, 100, dir, local))
	sigstop(t, c.Proc(holder).PID)
	done := make(chan error, 1)
	go func() { done <- changeBoth(r, 200, dir, local) }()
	time.Sleep(100 * time.Millisecond) // more of them pile up; the result does not depend on it
	c.Kill(holder)
	must(t, <-done)
	treetest.Equal(t, readPortable(t, filepath.Join(b, "d")), readPortable(t, local))
	if asyncOps(t, c, a) == 0 {
		t.Error("no operation was asynchronous")
	}
}

func TestAsyncOperationsAreDurableAfterFsync(t *testing.T) {
	c := harness.Up(t)
	a := c.Mount()
	dir := mkdir(t, filepath.Join(a, "d"))
	must(t, fill(filepath.Join(dir, "e"), 100))
	f, err := os.Open(filepath.Join(dir, "e"))
	must(t, err)
	must(t, errors.Join(f.Sync(), f.Close()))
	c.KillMounts()
	if n := countNames(t, filepath.Join(c.Mount(), "d", "e")); n != 100 {
		t.Errorf("%d of 100 files are left", n)
	}
}

func TestAsyncOperationsKeepQuotasAndOptions(t *testing.T) {
	c := harness.Up(t)
	for _, option := range []string{"dirsync", "restart", "rw"} {
		mnt := c.Mount("-o", option)
		dir := filepath.Join(mnt, option)
		setLimit(t, dir, "ceph.quota.max_files", 302)
		if err := fill(filepath.Join(dir, "d"), 400); !errors.Is(err, unix.EDQUOT) {
			t.Errorf("-o %s: %v, want EDQUOT", option, err)
		}
		if n := countNames(t, filepath.Join(dir, "d")); n != 300 {
			t.Errorf("-o %s: %d files were created, want 300", option, n)
		}
		if n := asyncOps(t, c, mnt); (n > 0) == (option == "dirsync") {
			t.Errorf("-o %s: %d asynchronous operations", option, n)
		}
	}
}

// The OSDs demand a ticket even for the hole of a file that the rank has not heard of.
func TestAsyncOperationsWithAVolumeKey(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	key := filepath.Join(t.TempDir(), "volume.conf")
	c.Must("volume", "create", "v", "--size", "64MiB")
	c.Must("volume", "key", "v", "--out", key)
	a, b := c.Mount("--conf", key), c.Mount("--conf", key)
	dir, want := mkdir(t, filepath.Join(a, "d")), append(make([]byte, 10_000), 'x')
	for i := range 50 {
		f, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
		must(t, err)
		_, err = f.WriteAt([]byte("x"), 10_000)
		must(t, err)
		_, err = f.ReadAt(make([]byte, 100), 0)
		must(t, errors.Join(err, f.Close()))
	}
	wantContents(t, filepath.Join(b, "d", "49"), want)
	if asyncOps(t, c, a) == 0 {
		t.Error("no operation was asynchronous")
	}
}

const delegatedAttrs = treetest.Owner | treetest.LinkCount | treetest.DirLinkCount | treetest.Xattrs | treetest.Mtime

// readPortable keeps only the times that were set, and that nothing has moved since.
func readPortable(t *testing.T, root string) treetest.Tree {
	t.Helper()
	return treetest.Read(t, root, delegatedAttrs|treetest.Contents).Edited(func(e *treetest.Entry) {
		if e.Mtime.Sec >= 0o10000 {
			e.Mtime = unix.Timespec{}
		}
	})
}
