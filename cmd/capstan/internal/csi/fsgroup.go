package csi

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/volume"
)

// applyGroup leaves an adopted directory as it is.
func (n *node) applyGroup(ctx context.Context, r *record, gid int, publishContext map[string]string) error {
	at, err := n.place(ctx, r.id, publishContext)
	if err != nil || at.adopted() {
		return err
	}
	return grantGroup(ctx, r.Staging, gid)
}

// grantGroup gives a volume's root to a group. What is created below inherits the group through the setgid
// bit, so no tree is walked. Only a clone comes with files of another group. Its root changes last, so that
// an interrupted call is repeated.
func grantGroup(ctx context.Context, root string, gid int) error {
	const bits = unix.S_ISGID | unix.S_IRWXG
	var st unix.Stat_t
	if err := unix.Stat(root, &st); err != nil {
		return err
	}
	if int(st.Gid) == gid && st.Mode&bits == bits {
		return nil
	}
	if _, err := unix.Getxattr(root, volume.SourceXattr, nil); err == nil && int(st.Gid) != gid {
		if err := grantTree(ctx, root, gid); err != nil {
			return err
		}
	} else if err != nil && !errors.Is(err, unix.ENODATA) {
		return err
	}
	if err := os.Chown(root, -1, gid); err != nil {
		return err
	}
	return unix.Chmod(root, st.Mode&0o7777|bits)
}

// grantTree does what kubelet does to all below the root. No symbolic link leads it out of the volume.
func grantTree(ctx context.Context, dir string, gid int) (err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && name != "." {
			err = grantEntry(root, name, gid)
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EPERM) { // deleted meanwhile, or immutable
			err = nil
		}
		return errors.Join(err, ctx.Err())
	})
}

func grantEntry(root *os.Root, name string, gid int) error {
	info, err := root.Lstat(name)
	if err != nil {
		return err
	}
	mode := info.Mode() | 0o060
	if info.IsDir() {
		mode |= 0o010 | fs.ModeSetgid
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Gid) == gid && mode == info.Mode() {
		return nil
	}
	if err := root.Lchown(name, -1, gid); err != nil || info.Mode().Type() == fs.ModeSymlink {
		return err
	}
	return root.Chmod(name, mode)
}
