package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
	mountutils "k8s.io/mount-utils"
)

const (
	cgroupRoot = "/sys/fs/cgroup"
	cgroupName = "capstan-mounts"
)

// Exec leaves the container and replaces this process with the host's program argv[0].
func Exec(argv []string) error {
	runtime.LockOSThread() // exec keeps the namespaces of the calling thread
	if err := enter("cgroup", "ipc", "uts", "net", "mnt"); err != nil {
		return err
	}
	if err := leaveCgroups(); err != nil {
		return fmt.Errorf("leave the container's cgroup: %w", err)
	}
	return fmt.Errorf("run %s on the host: %w", argv[0], unix.Exec(argv[0], argv, os.Environ()))
}

// enter moves the calling thread, which must be locked, into namespaces of process 1.
func enter(namespaces ...string) error {
	// A thread that shares its root directory with others cannot change its mount namespace.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	for _, ns := range namespaces {
		f, err := os.Open("/proc/1/ns/" + ns)
		if err == nil {
			err = errors.Join(unix.Setns(int(f.Fd()), 0), f.Close())
		}
		if err != nil {
			return fmt.Errorf("enter the host's %s namespace: %w", ns, err)
		}
	}
	return nil
}

// leaveCgroups moves this process to cgroupName, and to the root of each version 1 hierarchy.
func leaveCgroups() error {
	mounts, err := mountutils.ParseMountInfo("/proc/thread-self/mountinfo")
	if err != nil {
		return err
	}
	for _, m := range mounts {
		dir := m.MountPoint
		if !strings.HasPrefix(m.FsType, "cgroup") || dir != cgroupRoot && filepath.Dir(dir) != cgroupRoot {
			continue
		}
		if m.FsType == "cgroup2" {
			dir = filepath.Join(dir, cgroupName)
			if err := os.MkdirAll(dir, 0o755); err != nil {
				return err
			}
		}
		if err := os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("0"), 0); err != nil {
			return err
		}
	}
	return nil
}
