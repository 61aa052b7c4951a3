package snapdiff

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// mounted is a Tree that is reached through a mount.
type mounted struct {
	root *os.Root
	dir  *os.File // paths begin here, since each walk through .snap would ask a rank
}

func (m mounted) path(name string) string {
	return fmt.Sprintf("/proc/self/fd/%d/%s", m.dir.Fd(), name)
}

// Paths is Diff for two directories in a mount.
func Paths(ctx context.Context, from, to string, o Options, emit func([]Change) error) (err error) {
	var trees [2]mounted
	var live []int
	for i, dir := range [...]string{from, to} {
		if trees[i].root, err = os.OpenRoot(dir); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, trees[i].root.Close()) }()
		if trees[i].dir, err = trees[i].root.Open("."); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, trees[i].dir.Close()) }()
		if _, err := trees[i].Getxattr(".", wire.SnapIDXattr); errors.Is(err, syscall.ENODATA) || errors.Is(err, syscall.EOPNOTSUPP) {
			live = append(live, i)
		}
	}
	if len(live) == len(trees) {
		return fmt.Errorf("%q is not in a snapshot: give a path like DIR/.snap/NAME", from)
	}
	if len(live) == 1 {
		if err := trees[live[0]].prepareLive(trees[1-live[0]]); err != nil {
			return err
		}
	}
	return Diff(ctx, trees[0], trees[1], o, emit)
}

// prepareLive makes the change counter show what this host has buffered.
func (m mounted) prepareLive(snapshot mounted) error {
	ours, err := m.Getxattr(".", "ceph.cluster_fsid")
	theirs, theirErr := snapshot.Getxattr(".", "ceph.cluster_fsid")
	if ours != theirs && theirErr == nil {
		return errors.Join(fmt.Errorf("%q is not in a snapshot, nor in the live tree of the same cluster", m.root.Name()), err)
	}
	for _, name := range []string{userxattr.Flush, userxattr.Sync} { // version 0.6.0 has only the second
		if _, err := m.Getxattr(".", name); !errors.Is(err, syscall.ENODATA) {
			return err
		}
	}
	return nil // an older mount has no counter either
}

// open falls back on a walk by components, which takes paths of any length and names them in errors.
func (m mounted) open(name string) (*os.File, error) {
	f, err := os.Open(m.path(name))
	if err != nil {
		return m.root.Open(name)
	}
	return f, err
}

func (m mounted) Lstat(name string) (syscall.Stat_t, error) {
	info, err := os.Lstat(m.path(name))
	if err != nil && !errors.Is(err, syscall.ENOENT) {
		info, err = m.root.Lstat(name)
	}
	if err != nil {
		return syscall.Stat_t{}, err
	}
	return *info.Sys().(*syscall.Stat_t), nil
}

func (m mounted) List(name string, each func([]string) error) error {
	const namesAtOnce = 1024
	f, err := m.open(name)
	if err != nil {
		return err
	}
	for err == nil {
		var names []string
		if names, err = f.Readdirnames(namesAtOnce); err == nil {
			err = each(names)
		}
	}
	if errors.Is(err, io.EOF) {
		return f.Close()
	}
	return errors.Join(err, f.Close())
}

func (m mounted) Getxattr(name, key string) (string, error) {
	f, err := m.open(name)
	if err != nil {
		return "", err
	}
	value := make([]byte, wire.MaxXattrValue)
	n, err := unix.Fgetxattr(int(f.Fd()), key, value)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", &os.PathError{Op: "get " + key, Path: filepath.Join(m.root.Name(), name), Err: err}
	}
	return string(value[:n]), nil
}
