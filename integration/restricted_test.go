package integration

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// shellIn runs a script in dir. It must fail with the text want, or succeed if want is empty.
func shellIn(t *testing.T, dir, want, script string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "env", "LC_ALL=C", "sh", "-ec", `cd "$0"; `+script, dir).CombinedOutput()
	if (err == nil) != (want == "") || !strings.Contains(string(out), want) {
		t.Errorf("%s: %v: %s\nwant %q", script, err, out, want)
	}
}

func TestRestrictedKeys(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "2"))
	admin := c.Mount()
	shellIn(t, admin, "", "mkdir -p home/a/far home/a/leaves home/b; chmod 700 home; echo hello > home/a/f")
	whole := c.Mount("--conf", createKey(c, "whole"))
	must(t, syscall.Setxattr(filepath.Join(whole, "home/a/far"), "ceph.dir.pin", []byte("1"), 0))
	expectErrno(t, "internal xattr", syscall.Setxattr(whole, "ceph.dir.part.end", []byte("1"), 0), syscall.EPERM)
	c.Unmount(whole)

	t.Run("read-only", func(t *testing.T) {
		mnt := c.Mount("--conf", createKey(c, "reader", "--ro"), "-o", "rw")
		defer c.Unmount(mnt)
		shellIn(t, mnt, "", "grep -q hello home/a/f; test ! -w home/a/f")
		shellIn(t, mnt, "Read-only file system", "echo >> home/a/f")
	})
	t.Run("root squash", func(t *testing.T) {
		if os.Geteuid() != 0 {
			t.Skip("only root is squashed")
		}
		mnt := c.Mount("--conf", createKey(c, "squashed", "--root-squash", "--path", "/home/b"), "-o", "allow_other")
		defer c.Unmount(mnt)
		checkRootSquash(t, filepath.Join(admin, "home/b"), mnt)
	})
	t.Run("path", func(t *testing.T) {
		key := createKey(c, "tenant", "--path", "/home/a")
		authRefused(t, c, "is limited to /home/a", "mount", "--conf", key, "--subdir", "/home/ab", c.Point())
		mnt := c.Mount("--conf", key, "--caps-wanted-delay", "100ms")
		shellIn(t, mnt, "", "grep -q hello f; ln f far/l; mkdir d; mv d far; df .; ls -lR; echo x > leaves/f")
		expectErrno(t, "pin", syscall.Setxattr(mnt, "ceph.dir.pin", []byte("1"), 0), syscall.EPERM)

		left, err := os.Open(filepath.Join(mnt, "leaves"))
		must(t, err)
		file, err := os.OpenFile(filepath.Join(mnt, "leaves/f"), os.O_WRONLY, 0)
		must(t, err)
		shellIn(t, admin, "", "mv home/a/leaves home")
		testkit.Await(t, "an open file that has left is refused its next cap", func() bool {
			time.Sleep(time.Second) // idle for long enough that the mount stops wanting its caps
			shellIn(t, admin, "", "echo y > home/leaves/f")
			_, err := file.WriteString("z")
			return errors.Is(err, syscall.EACCES)
		})
		must(t, file.Close())
		expectErrno(t, "mkdir in a directory that has left", syscall.Mkdirat(int(left.Fd()), "d", 0o755), syscall.EACCES)
		must(t, left.Close())

		unlinked, err := os.Create(filepath.Join(mnt, "far/unlinked"))
		must(t, err)
		must(t, errors.Join(os.Remove(unlinked.Name()), unlinked.Sync()))
		for _, p := range c.Procs() {
			if strings.HasPrefix(p.Name, "mds.") {
				c.Kill(p.Name)
			}
		}
		c.Start()
		c.AwaitClean()
		_, err = unlinked.WriteString("after the failover")
		must(t, errors.Join(err, unlinked.Chmod(0o600), unlinked.Sync(), unlinked.Close()))
		shellIn(t, mnt, "", "grep -q hello far/l; rm -r f far/l far/d")
	})
}

func checkRootSquash(t *testing.T, admin, mnt string) {
	shellIn(t, admin, "", `chmod 755 .; mkdir -m 1777 tmp; mkdir -m 700 user; echo x > user/f; chmod 644 user/f
		for f in secret tmp/root tmp/user tmp/team; do echo x > $f; chmod 660 $f; done
		chown 1000:1000 user tmp/user; chgrp 2000 tmp/team; cp /bin/true .; chmod 711 true`)
	// Another user fills the caches of the kernel and the mount.
	shellIn(t, mnt, "", harness.Need(t, "setpriv")+" --reuid 1000 --regid 1000 --groups 2000 cat user/f tmp/user tmp/team")
	shellIn(t, mnt, "", `./true; echo x > tmp/own; chmod 4755 tmp/own; touch -d 2001-01-01 tmp/own
		test $(stat -c %u:%g tmp/own) = 65534:65534; mkfifo tmp/fifo; mv tmp/fifo tmp/g; rm tmp/g`)
	for _, script := range []string{"cat secret", "echo >> secret", "cat tmp/user", "cat tmp/team", "cat user/f", "cat true",
		"ls user", "touch new", "touch tmp/user", "rm -f secret", "mv tmp/own ."} {
		shellIn(t, mnt, "Permission denied", script)
	}
	for _, script := range []string{"chown 0 tmp/own", "chown 1000 tmp/own", "chgrp 1000 tmp/own", "chmod 4777 secret",
		"chmod 666 tmp/user", "rm -f tmp/root", "rm -f tmp/user", "mknod tmp/null c 1 3"} {
		shellIn(t, mnt, "Operation not permitted", script)
	}
	expectErrno(t, "truncate", os.Truncate(filepath.Join(mnt, "tmp/user"), 0), syscall.EACCES)
	expectErrno(t, "setxattr", syscall.Setxattr(filepath.Join(mnt, "tmp/user"), "user.x", nil, 0), syscall.EACCES)
}
