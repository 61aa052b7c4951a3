package integration

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

const (
	immutableFlag  = 0x10
	appendOnlyFlag = 0x20
)

func lsattr(t *testing.T, path string) (flags uint32) {
	t.Helper()
	must(t, withFD(path, unix.O_RDONLY, func(fd int) (err error) {
		flags, err = unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
		return err
	}))
	return flags & (immutableFlag | appendOnlyFlag)
}

func chattr(path string, flags uint32) error {
	return withFD(path, unix.O_RDONLY, func(fd int) error {
		old, err := unix.IoctlGetUint32(fd, unix.FS_IOC_GETFLAGS)
		return errors.Join(err, unix.IoctlSetPointerInt(fd, unix.FS_IOC_SETFLAGS, int(old&^(immutableFlag|appendOnlyFlag)|flags)))
	})
}

func writeByte(fd int) error {
	_, err := unix.Write(fd, []byte("+"))
	return err
}

// flagsBind sets each flag through a and tries changes through both mounts. elsewhere is another
// directory, as a path relative to both.
func flagsBind(t *testing.T, a, b, elsewhere string) {
	makeOwned(t, a+"f", firstUser.id, 0, 0o644)
	put(t, a+elsewhere+"other", "")
	expectErrno(t, "chattr by the owner", firstUser.do(func() error { return chattr(a+"f", immutableFlag) }), unix.EPERM)
	must(t, unix.Link(a+"f", a+elsewhere+"alias"))
	for _, flag := range []uint32{immutableFlag, appendOnlyFlag} {
		adding := map[uint32]unix.Errno{immutableFlag: unix.EPERM}[flag]
		early := keptFD(t, b+"f", unix.O_WRONLY|unix.O_APPEND)
		must(t, errors.Join(writeByte(early), chattr(a+"f", flag)))
		expectErrno(t, "write to an open file", writeByte(early), adding)
		for _, dir := range []string{a, b} {
			f := dir + "f"
			if got := lsattr(t, f); got != flag {
				t.Errorf("flags %#x, want %#x", got, flag)
			}
			expectErrno(t, "append", withFD(f, unix.O_WRONLY|unix.O_APPEND, writeByte), adding)
			expectErrno(t, "touch", unix.Utimes(f, nil), adding)
			for what, err := range map[string]error{
				"open":                   withFD(f, unix.O_RDWR, func(int) error { return nil }),
				"O_TRUNC":                withFD(f, unix.O_WRONLY|unix.O_APPEND|unix.O_TRUNC, writeByte),
				"truncate":               unix.Truncate(f, 0),
				"punch":                  unix.Fallocate(early, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 1),
				"chmod":                  unix.Chmod(f, 0o600),
				"utimes":                 unix.Utimes(f, make([]unix.Timeval, 2)),
				"setxattr":               unix.Setxattr(f, "user.x", nil, 0),
				"link":                   unix.Link(f, dir+elsewhere+"new"),
				"rename":                 unix.Rename(f, dir+elsewhere+"new"),
				"replace":                unix.Rename(dir+elsewhere+"other", f),
				"unlink":                 unix.Unlink(f),
				"unlink of another link": unix.Unlink(dir + elsewhere + "alias"),
			} {
				expectErrno(t, what, err, unix.EPERM)
			}
		}
		must(t, errors.Join(chattr(b+"f", 0), chattr(a, flag)))
		for i := range 8 { // in all fragments
			expectErrno(t, "mkdir", unix.Mkdir(fmt.Sprint(b, "new", i), 0o755), adding)
		}
		expectErrno(t, "move in", unix.Rename(b+elsewhere+"other", b+"other"), adding)
		expectErrno(t, "move out", unix.Rename(b+"f", b+elsewhere+"new"), unix.EPERM)
		expectErrno(t, "unlink in the directory", unix.Unlink(b+"f"), unix.EPERM)
		must(t, chattr(b, 0))
	}
	if data, err := os.ReadFile(a + "f"); err != nil || string(data) != "data+++++" {
		t.Errorf("contents %q, %v", data, err)
	}
	must(t, unix.Unlink(a+"f"))
}

func whiteoutsAreLeft(t *testing.T, a, b, elsewhere string) {
	put(t, a+"file", "")
	put(t, a+"replacing", "")
	put(t, a+elsewhere+"replacing", "")
	mkdir(t, a+"dir")
	for _, name := range []string{"file", "replacing", "dir"} {
		moved := lstatOf(t, b+name).Ino
		must(t, unix.Renameat2(unix.AT_FDCWD, a+name, unix.AT_FDCWD, a+elsewhere+name, unix.RENAME_WHITEOUT))
		for _, dir := range []string{a, b} {
			if st := lstatOf(t, dir+name); st.Mode != unix.S_IFCHR || st.Rdev != 0 || st.Nlink != 1 {
				t.Errorf("%s is no whiteout: %+v", name, st)
			}
			if got := lstatOf(t, dir+elsewhere+name).Ino; got != moved {
				t.Errorf("%s arrived as inode %d, want %d", name, got, moved)
			}
		}
	}
}

func TestInodeFlagsAndWhiteouts(t *testing.T) {
	inSubdir := func(run func(*testing.T, string, string, string)) func(*testing.T, string, string) {
		return func(t *testing.T, a, b string) {
			mkdir(t, a+"sub")
			run(t, a, b, "sub/")
		}
	}
	runOnTwoMounts(t, twoMountCase{"flags", inSubdir(flagsBind)}, twoMountCase{"whiteouts", inSubdir(whiteoutsAreLeft)})
}

func TestInodeFlagsAndWhiteoutsAcrossRanks(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--ranks", "3"))
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	for _, dir := range []string{"/whole/", "/shared/"} {
		mkdir(t, a+dir+"sub")
		must(t, unix.Setxattr(a+dir+"sub", "ceph.dir.pin", []byte("2"), 0))
		if dir == "/shared/" {
			must(t, unix.Setxattr(a+dir, "ceph.dir.pin.shared", []byte("1"), 0))
		}
		t.Run(strings.Trim(dir, "/"), func(t *testing.T) { flagsBind(t, a+dir, b+dir, "sub/") })
		whiteoutsAreLeft(t, a+dir, b+dir, "sub/")
	}
	must(t, chattr(a+"/shared", immutableFlag))
	c.Unmount(a)
	c.Unmount(b)
	c.Kill("mds.a", "mds.b", "mds.c")
	c.Start()
	a = c.Mount()
	if lsattr(t, a+"/shared") != immutableFlag || lstatOf(t, a+"/whole/dir").Mode != unix.S_IFCHR {
		t.Error("a flag or a whiteout did not survive the restart")
	}
}
