package clustertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/wire"
)

var (
	mounted   *mount.Mounted // nil until a test needs it
	mountOnce = sync.OnceValue(mountRoot)
)

// Root returns the mount point of the whole file system. It skips the test on a host that cannot
// mount, unless that is CI.
func Root(t testing.TB) string {
	t.Helper()
	if err := checkFUSE(); err != nil && os.Getenv("CI") != "true" {
		t.Skipf("the test needs a mount: %v", err)
	}
	Admin(t)
	if err := mountOnce(); err != nil {
		t.Fatalf("mount the test cluster: %v", err)
	}
	return mounted.Point
}

// Dir returns a new directory in the mount. It is deleted with the cluster.
func Dir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(Root(t), "test")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// ClusterPath converts a path in the mount to the path from the root of the file system.
func ClusterPath(t testing.TB, path string) string {
	t.Helper()
	return strings.TrimPrefix(path, Root(t))
}

// Remount makes all changes durable, and drops what the mount caches and the caps that it holds.
// No file may be open in the mount, so tests that use it cannot be parallel.
func Remount(t testing.TB) {
	t.Helper()
	Root(t)
	if err := errors.Join(unmount(mounted), mountRoot()); err != nil {
		t.Fatalf("remount the test cluster: %v", err)
	}
}

// MountSubdir mounts a directory of the first mount again, until the test ends. It returns the new
// mount point.
func MountSubdir(t testing.TB, dir string) string {
	t.Helper()
	// Only a key can choose the root of a mount that mount.Start makes.
	env := ClientKey(t, wire.Identity{Path: ClusterPath(t, dir), Snapshots: true})
	m, err := mount.Start(t.Context(), env, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unmount(m); err != nil {
			t.Error(err)
		}
	})
	return m.Point
}

func checkFUSE() error {
	if err := localmount.CheckFUSE(); err != nil {
		return err
	}
	if err := unix.Access("/dev/fuse", unix.R_OK|unix.W_OK); err != nil {
		return &os.PathError{Op: "access", Path: "/dev/fuse", Err: err}
	}
	return nil
}

func mountRoot() error {
	point, err := filepath.EvalSymlinks(shared.dir)
	if err != nil {
		return err
	}
	point = filepath.Join(point, "mnt")
	if err := os.MkdirAll(point, 0o755); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	mounted, err = mount.Start(ctx, shared.admin, point)
	return err
}

// unmount ignores nil.
func unmount(m *mount.Mounted) error {
	if m == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	note, err := m.Unmount(ctx)
	if note != "" {
		return errors.Join(err, fmt.Errorf("a test has left a file open: %s", note))
	}
	return err
}
