package integration

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestDirectCommandsCountFromTheRoot(t *testing.T) {
	c := harness.Up(t, oneOSD)
	mnt := c.Mount()
	sh(t, mnt, `mkdir -p p/tmp p/back tmp; echo text >p/run1.log; touch p/runx.log; ln -s /p link`)
	key := createKey(c, "p", "--path", "/p")
	for _, step := range []struct{ command, want string }{
		{"quota set /p --bytes 1GiB", "directory /p: 1 GiB, no limit on files\n"},
		{"find /p --name run[[:digit:]].log", "/p/run1.log\n"},
		{"find /p --name run1* --conf " + key, "/p/run1.log\n"},
		{"snap create first /p", "created /p/.snap/first\n"},
		{"undelete /p/run1.log --to /p/back", "/p/back"},
		{"snap diff /p/.snap/first", "back/run1.log"},
		{"du", " /p\n"},
		{"caps /p", " /p\n"},
	} {
		if out := c.Must(append(strings.Fields(step.command), "--direct")...); !strings.Contains(out, step.want) || strings.Contains(out, "capstan-direct") {
			t.Errorf("%s printed %q, want %q", step.command, out, step.want)
		}
	}
	authRefused(t, c, "is outside the path of the key", "snap", "rmtree", "--yes", "--direct", "/tmp", "--conf", key)
	authRefused(t, c, "/link is a symbolic link", "snap", "rmtree", "--yes", "--direct", "/link/tmp")
	authRefused(t, c, "quotas of /absent", "quota", "report", "--direct", "/absent")
	authRefused(t, c, "add --direct", "quota", "report", "/absent")
	sh(t, mnt, `ls -d tmp p/tmp; cmp p/run1.log p/back/run1.log`)
}

func TestDirectoryQuotaHasSoftLimitsAndShowsInStatfs(t *testing.T) {
	c := harness.Up(t, oneOSD)
	mnt := c.Mount()
	dir := mkdir(t, mnt+"/project")
	authRefused(t, c, "needs a hard limit", "quota", "set", dir, "--soft-bytes", "1MiB")
	c.Must("quota", "set", dir, "--bytes", "32MiB", "--soft-bytes", "1MiB")
	size := func(path string) uint64 {
		var st unix.Statfs_t
		must(t, unix.Statfs(path, &st))
		return st.Blocks * uint64(st.Frsize)
	}
	must(t, writeSynced(dir+"/large", make([]byte, 2<<20)))
	if size(dir) != 32<<20 || size(dir+"/large") != 32<<20 || size(mnt) == 32<<20 {
		t.Errorf("statfs shows %d for the project, %d for its file and %d for the mount", size(dir), size(dir+"/large"), size(mnt))
	}
	if report := c.Must("quota", "report", dir); !strings.Contains(report, "until ") {
		t.Errorf("no grace period runs:\n%s", report)
	}
	sh(t, mnt, `mkdir project/.snap/s`)
	c.Must("copy", dir+"/.snap/s", mnt+"/copy")
	sh(t, mnt, `getfattr -n ceph.quota.soft_bytes copy | grep '"1048576"'; rmdir project/.snap/s`)

	c.Must("quota", "on", dir, "--grace", "1s")
	testkit.Await(t, "the end of the grace period", func() bool {
		return errors.Is(os.WriteFile(dir+"/more", []byte("x"), 0o644), unix.EDQUOT)
	})
	must(t, os.Remove(dir+"/large"))
	testkit.Await(t, "room again", func() error { return os.WriteFile(dir+"/more", []byte("x"), 0o644) })
	if out := c.Must("quota", "rm", dir); !strings.Contains(out, ": no limit on bytes, no limit on files\n") {
		t.Errorf("a soft limit outlives the quota: %s", out)
	}
}

func TestUpdatedbStaysOutOfAMount(t *testing.T) {
	c := harness.Up(t, oneOSD)
	mnt, bin := c.Mount("-o", "allow_other"), t.TempDir()
	sh(t, mnt, `mkdir -p d/e; cp "$(command -v find)" "$1"/updatedb.plocate; "$1"/updatedb.plocate d | grep d/e`, bin)
	shellIn(t, mnt, "Permission denied", bin+"/updatedb.plocate .")
}
