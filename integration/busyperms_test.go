package integration

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// visitorID is the user that aclOf names.
const visitorID = 1000

// checkedCalls rely on the kernel's permission check. Each returns nil if the check has let it pass.
var checkedCalls = map[string]func(path string) error{
	"open":     func(path string) error { return withFD(path, unix.O_RDONLY, func(int) error { return nil }) },
	"access":   func(path string) error { return unix.Faccessat2(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS) },
	"truncate": func(path string) error { return unix.Truncate(path, 1) },
	"touch":    func(path string) error { return unix.UtimesNano(path, nil) },
	"setxattr": func(path string) error { return unix.Setxattr(path, "user.note", []byte("x"), 0) },
	"getxattr": func(path string) error {
		_, err := unix.Getxattr(path, "user.note", nil)
		return unless(err, unix.ENODATA)
	},
	"exec": func(path string) error { // the file is no program
		name := append([]byte(path), 0)
		argv := []*byte{&name[0], nil}
		_, _, errno := unix.Syscall(unix.SYS_EXECVE, uintptr(unsafe.Pointer(&name[0])), uintptr(unsafe.Pointer(&argv[0])), 0)
		return unless(errno, unix.ETXTBSY, unix.ENOEXEC)
	},
}

// rightsChanges give the visitor all rights to a file of mode 0700, or take all of them.
var rightsChanges = map[string]func(path string, grant bool) error{
	"chmod": func(path string, grant bool) error {
		return unix.Chmod(path, map[bool]uint32{true: 0o777, false: 0o700}[grant])
	},
	"chown": func(path string, grant bool) error {
		return unix.Chown(path, map[bool]int{true: visitorID, false: 7}[grant], -1)
	},
	"ACL mask": func(path string, grant bool) error {
		return unix.Setxattr(path, perm.ACLXattr, aclOf(map[bool]uint32{true: 0o7770, false: 0o7600}[grant], true), 0)
	},
	"ACL entry": func(path string, grant bool) error {
		return unix.Setxattr(path, perm.ACLXattr, aclOf(map[bool]uint32{true: 0o7770, false: 0o770}[grant], true), 0)
	},
}

// The kernel ignores the attributes that it has asked for if a write ends meanwhile (S1). It must still
// check the next call by the rights that another host has set.
func TestChangedRightsApplyToABusyFile(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--osds", "1"))
	volumeKey := c.Dir + "/volume.conf"
	c.Must("volume", "create", "v", "--size", "1GiB", "--mode", "0777")
	c.Must("volume", "key", "v", "--out", volumeKey)
	admin := c.Mount()

	t.Run("plain", func(t *testing.T) {
		mnt := c.Mount("-o", "allow_other")
		checkBusyFile(t, account{id: visitorID}, admin+"/a", mnt+"/a", mnt+"/a")
		checkBusyFile(t, account{id: visitorID}, admin+"/b", admin+"/b", mnt+"/b")
	})
	t.Run("squashed", func(t *testing.T) {
		mnt := c.Mount("--conf", createKey(c, "squashed", "--root-squash"), "-o", "allow_other")
		checkBusyFile(t, account{id: visitorID}, admin+"/c", mnt+"/c", mnt+"/c")
	})
	t.Run("pod", func(t *testing.T) {
		other, node := c.Mount("--conf", volumeKey), c.Mount("--conf", volumeKey, "-o", podOptions)
		if !kernelOffersIdmap(t) {
			checkBusyFile(t, account{id: visitorID}, other+"/d", node+"/d", node+"/d")
			return
		}
		pod, err := mountIdmapped(t, node)
		must(t, err)
		checkBusyFile(t, account{id: podBase + visitorID}, other+"/d", node+"/d", pod+"/d")
	})
}

// checkBusyFile uses one file through three paths. Each call is the first after a change of the rights.
func checkBusyFile(t *testing.T, visitor account, changed, written, used string) {
	t.Helper()
	makeOwned(t, changed, 7, 7, 0o666)
	log, err := os.OpenFile(written, os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	stop := meanwhile(t, func() error {
		_, err := log.WriteString("line\n")
		return err
	})
	defer func() {
		stop()
		must(t, log.Close())
	}()
	for change, apply := range rightsChanges {
		must(t, errors.Join(unless(unix.Removexattr(changed, perm.ACLXattr), unix.ENODATA), unix.Chown(changed, 7, 7), unix.Chmod(changed, 0o700)))
		var wrong []string
		for name, call := range checkedCalls {
			for _, grant := range []bool{true, false} {
				must(t, apply(changed, grant))
				if err := visitor.do(func() error { return call(used) }); grant && err != nil || !grant && !errors.Is(err, unix.EACCES) {
					wrong = append(wrong, fmt.Sprintf("%s (granted: %v): %v", name, grant, err))
				}
			}
		}
		if len(wrong) > 0 {
			t.Errorf("%s, written as %s, after %s: %q", used, written, change, wrong)
		}
	}
	// For a chmod the kernel asks for no attributes, but goes by the owner of its last lookup.
	for _, step := range []struct {
		owner int
		want  error
	}{{7, unix.EPERM}, {visitorID, nil}, {7, unix.EPERM}} {
		must(t, unix.Chown(changed, step.owner, -1))
		if err := visitor.do(func() error { return unix.Chmod(used, 0o600) }); !errors.Is(err, step.want) {
			t.Errorf("chmod of %s, whose owner is %d: %v, want %v", used, step.owner, err, step.want)
		}
	}
	checkTouchOfFormerOwner(t, visitor, changed, used)
}

// checkTouchOfFormerOwner goes through a descriptor, so that no lookup brings the kernel the new owner.
func checkTouchOfFormerOwner(t *testing.T, visitor account, changed, used string) {
	t.Helper()
	must(t, unix.Chown(changed, visitorID, -1))
	var fd int
	must(t, visitor.do(func() (err error) {
		fd, err = unix.Open(used, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	}))
	defer func() { must(t, unix.Close(fd)) }()
	must(t, unix.Chown(changed, 7, -1))
	if err := visitor.do(func() error {
		_, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(fd), 0, 0, 0, 0, 0)
		return errno
	}); !errors.Is(err, unix.EACCES) && !errors.Is(err, unix.ESTALE) { // a pod's call goes back to the kernel
		t.Errorf("the former owner's touch of %s: %v", used, err)
	}
}
