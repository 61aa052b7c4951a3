package posix

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// Linux is the major and minor version of a kernel.
type Linux [2]int

// The first kernels that pass a feature on to a FUSE file system.
var (
	AnyLinux       = Linux{}
	LinuxZeroRange = Linux{5, 14}
	LinuxTmpfile   = Linux{6, 1}
	LinuxBirthTime = Linux{6, 6}
)

// KernelBefore reports whether the running kernel is older than first. CAPSTAN_FUSE_PROTOCOL does not
// count: it masks what INIT negotiates, and the kernel sends these requests without negotiation.
func KernelBefore(t *testing.T, first Linux) bool {
	t.Helper()
	var name unix.Utsname
	ok(t, unix.Uname(&name))
	var running Linux
	_, err := fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &running[0], &running[1])
	ok(t, err)
	return slices.Compare(running[:], first[:]) < 0
}

// refused ends a check whose feature is missing in dir. A FUSE mount is the file system under test,
// so it fails unless the kernel is too old to ask it. The local reference may lack any feature.
func refused(t *testing.T, dir, feature string, first Linux) {
	t.Helper()
	var fs unix.Statfs_t
	ok(t, unix.Statfs(dir, &fs))
	switch {
	case fs.Type != unix.FUSE_SUPER_MAGIC:
		t.Skipf("the local file system has no %s", feature)
	case KernelBefore(t, first):
		t.Skipf("FUSE has no %s before Linux %d.%d", feature, first[0], first[1])
	default:
		t.Fatalf("the mount has no %s", feature)
	}
}

// needMknod skips a check if this process may not create the device on the local file system, as in
// a container without CAP_MKNOD.
func needMknod(t *testing.T, mode uint32, device uint64) {
	t.Helper()
	err := unix.Mknod(t.TempDir()+"/node", mode, int(device))
	if os.IsPermission(err) {
		t.Skipf("this process may not create device nodes: %v", err)
	}
	ok(t, err)
}
