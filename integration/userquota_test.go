package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/wire"
)

// onThreadOf runs f on a thread without privileges, whose user and group are id. The thread then ends.
func onThreadOf(t *testing.T, id uintptr, f func()) {
	var wg sync.WaitGroup
	wg.Go(func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // the main thread would not end
			defer runtime.UnlockOSThread()
			onThreadOf(t, id, f)
			return
		}
		for _, call := range []uintptr{unix.SYS_SETRESGID, unix.SYS_SETRESUID} {
			if _, _, e := unix.RawSyscall(call, id, id, id); e != 0 {
				t.Error(e)
				return
			}
		}
		f()
	})
	wg.Wait()
}

func quotaReport(t *testing.T, c *harness.Cluster, dir string) (r printed.QuotaReport) {
	t.Helper()
	must(t, json.Unmarshal([]byte(c.Must("quota", "report", dir, "--json")), &r))
	return r
}

func awaitCounted(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	testkit.Await(t, "the end of counting", func() bool {
		r := quotaReport(t, c, dir)
		return r.Accounting && r.Counted == r.Inodes
	})
}

// wantUsageOfWalk compares the report with what lstat shows. Writers must have synced, because only
// lstat includes what they still buffer.
func wantUsageOfWalk(t *testing.T, c *harness.Cluster, dir, when string) {
	t.Helper()
	want, got, seen := map[wire.Owner]wire.QuotaAmount{}, map[wire.Owner]wire.QuotaAmount{}, map[uint64]bool{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(path, &st)); err != nil || seen[st.Ino] {
			return err
		}
		seen[st.Ino] = true
		if d.IsDir() {
			st.Size = 0
		}
		for _, o := range []wire.Owner{wire.UserOwner(st.Uid), wire.GroupOwner(st.Gid)} {
			want[o] = want[o].Plus(wire.QuotaAmount{Bytes: uint64(st.Size), Files: 1})
		}
		return nil
	}))
	r := quotaReport(t, c, dir)
	for _, row := range r.Users {
		got[wire.UserOwner(uint32(row.ID))] = wire.QuotaAmount{Bytes: row.Bytes.Used, Files: row.Files.Used}
	}
	for _, row := range r.Groups {
		got[wire.GroupOwner(uint32(row.ID))] = wire.QuotaAmount{Bytes: row.Bytes.Used, Files: row.Files.Used}
	}
	if !maps.Equal(got, want) {
		for owner, amount := range want {
			if got[owner] == amount {
				delete(got, owner)
				delete(want, owner)
			}
		}
		t.Fatalf("%s, the report has %v in place of %v", when, got, want)
	}
}

func TestLongUsageByOwner(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "1"))
	a, b := c.Mount()+"/s", c.Mount()+"/s"
	file := func(i int) string { return fmt.Sprint(a, "/", i%2, "/", i) }
	setLimit(t, a+"/0", "ceph.dir.pin", 0)
	setLimit(t, a+"/1", "ceph.dir.pin", 1)
	setLimit(t, a+"/1/a project", wire.QuotaBytesXattr, 4096)
	for i := range wire.MaxOwnerRows + 20 {
		must(t, errors.Join(os.WriteFile(file(i), make([]byte, i), 0o644), os.Chown(file(i), 1000+i, i%7)))
	}
	must(t, errors.Join(os.Link(file(10), a+"/1/link"), os.Remove(file(10)), os.Link(file(11), a+"/1/second")))
	wantProject := func() {
		if dirs := quotaReport(t, c, b).Directories; len(dirs) != 1 || dirs[0].Path != "/s/1/a project" || dirs[0].Bytes.Limit != 4096 {
			t.Errorf("directory quotas: %+v", dirs)
		}
	}
	wantProject()
	c.Must("quota", "on", a)
	awaitCounted(t, c, b)
	wantProject()
	c.Must("sync", filepath.Dir(a))
	wantUsageOfWalk(t, c, b, "after counting")
	must(t, errors.Join(os.Chown(a+"/1/link", 5, 6), os.Chown(a+"/1", 7, 8), os.Truncate(file(11), 1<<20), os.Truncate(file(12), 9999),
		os.Rename(file(14), file(15)), os.Remove(file(16)), os.MkdirAll(a+"/0/x/y", 0o755), os.Symlink("target", a+"/0/x/l"),
		os.Rename(a+"/0/x", a+"/1/x")))
	failsWith(t, "a rename out of the tree", os.Rename(file(1), a+"/../out"), syscall.EXDEV)
	c.Must("sync", filepath.Dir(a))
	wantUsageOfWalk(t, c, b, "after changes")
	c.Kill("mds.a")
	wantUsageOfWalk(t, c, b, "after a failover")
	c.Must("fsck")
	c.Must("quota", "off", a)
	must(t, os.Rename(file(1), a+"/../out"))
}

func TestLongUserQuotas(t *testing.T) {
	const mib = 1 << 20
	c := harness.Up(t, harness.Args("--ranks", "3"))
	var dirs []string
	for range 8 {
		dirs = append(dirs, c.Mount("-o", "allow_other")+"/s")
	}
	a, b := dirs[0], dirs[1]
	mkdirsForAll(t, filepath.Dir(a), "s")
	for i := range int64(8) {
		setLimit(t, fmt.Sprint(a, "/", i), "ceph.dir.pin", i%3)
		must(t, os.Chmod(fmt.Sprint(a, "/", i), 0o777))
	}
	must(t, errors.Join(os.Chmod(a, 0o777), os.Chown(a, 1001, 1001)))
	for _, flags := range []string{"--default-user --bytes 2M", "--user 1000 --bytes 32M", "--user 1000 --files 200",
		"--group 50 --files 2", "--user 1002 --soft-bytes 1M --bytes 64M"} {
		c.Must(append([]string{"quota", "set", a}, strings.Fields(flags)...)...)
	}
	awaitCounted(t, c, b)

	t.Run("eight-mounts", func(t *testing.T) {
		everywhere := func(f func(dir string)) {
			var wg sync.WaitGroup
			for i, dir := range dirs {
				wg.Go(func() { onThreadOf(t, 1000, func() { f(fmt.Sprint(dir, "/", i)) }) })
			}
			wg.Wait()
		}
		var written, created atomic.Int64
		everywhere(func(dir string) { written.Add(fillQuota(t, dir+"/data", 128<<10)) })
		everywhere(func(dir string) {
			for i := range 200 {
				if err := os.WriteFile(fmt.Sprint(dir, "/", i), nil, 0o644); err != nil {
					failsWith(t, "the last create", err, syscall.EDQUOT)
					return
				}
				created.Add(1)
			}
		})
		bytes, files := written.Load()-32*mib, created.Load()+8-200
		t.Logf("overshoot: %d bytes, %d files", bytes, files)
		if bytes > 4*mib || bytes < -mib || files > 2 || files < -8 {
			t.Error("the mounts did not stop at the limits")
		}
	})
	t.Run("default-and-chown", func(t *testing.T) {
		onThreadOf(t, 1001, func() { wantRoom(t, b+"/own", 2*mib) })
		must(t, errors.Join(os.WriteFile(a+"/of-root", make([]byte, 3*mib), 0o644), os.WriteFile(a+"/gift", make([]byte, mib), 0o644)))
		failsWith(t, "chown", os.Chown(a+"/gift", 1001, -1), syscall.EDQUOT)
		onThreadOf(t, 1001, func() { failsWith(t, "deleting", os.Remove(b+"/own"), nil) })
		testkit.Await(t, "room for the chown", func() bool { return os.Chown(a+"/gift", 1001, -1) == nil })
		onThreadOf(t, 1001, func() { wantRoom(t, b+"/again", mib) })
	})
	t.Run("setgid", func(t *testing.T) {
		must(t, errors.Join(os.Mkdir(a+"/g", 0o777), os.Chown(a+"/g", 0, 50), unix.Chmod(a+"/g", 0o2777), os.Mkdir(b+"/g/1", 0o777)))
		failsWith(t, "the group's third inode", os.Mkdir(b+"/g/2", 0o777), syscall.EDQUOT)
	})
	t.Run("soft", func(t *testing.T) {
		f, size := b+"/soft", int64(2*mib)
		must(t, errors.Join(os.WriteFile(f, nil, 0o644), os.Chown(f, 1002, 1002), os.Truncate(f, size), os.Truncate(f, size+1)))
		c.Must("quota", "on", a, "--grace", "2s")
		testkit.Await(t, "the end of the grace period", func() bool {
			size += 2
			return errors.Is(os.Truncate(f, size), syscall.EDQUOT)
		})
		if out := c.Must("quota", "report", a); !strings.Contains(out, "expired") {
			t.Errorf("the report is\n%s", out)
		}
		must(t, errors.Join(os.Truncate(f, mib), os.Truncate(f, 3*mib)))
	})
	t.Run("as-a-user", func(t *testing.T) {
		program := programForUsers(t)
		out, err := scriptOf(1001, b+"/1", program+` quota report "$1" --json`).Output()
		var r printed.QuotaReport
		must(t, errors.Join(err, json.Unmarshal(out, &r)))
		if len(r.Users) != 1 || r.Users[0].ID != 1001 || r.Users[0].Bytes.Limit != 2*mib {
			t.Errorf("a user sees %+v", r)
		}
		unlimited, err := wire.Append(nil, &wire.OwnerQuotas{Rows: []wire.OwnerQuota{{Owner: wire.UserOwner(1001), Own: true}}})
		must(t, err)
		onThreadOf(t, 1001, func() {
			failsWith(t, "raising a limit", unix.Setxattr(b, wire.QuotaLimitsXattr, unlimited, 0), syscall.EPERM)
			failsWith(t, "turning it off", unix.Setxattr(b, wire.QuotaAccountingXattr, []byte("0"), 0), syscall.EPERM)
		})
	})
	t.Run("export", func(t *testing.T) {
		text, file := c.Must("quota", "export", a), t.TempDir()+"/limits.csv"
		must(t, os.WriteFile(file, []byte(text), 0o644))
		if _, err := c.Run("quota", "off", a); err == nil {
			t.Error("limits were deleted without --force")
		}
		c.Must("quota", "off", a, "--force")
		c.Must("quota", "import", a, file)
		if again := c.Must("quota", "export", a); again != text || !strings.Contains(text, "user,1000,33554432,200,0,0") {
			t.Errorf("exported\n%s\nand after the import\n%s", text, again)
		}
	})
}
