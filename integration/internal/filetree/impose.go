package filetree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// Impose makes the local directory root equal to want, and creates it if necessary. It leaves alone
// the entries that are equal already. Other owners than the caller, and quotas, need root.
func Impose(root string, want Tree) error {
	have, err := Read(root)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	created := map[uint64]string{} // by the inode number in want
	var stale []string
	for _, d := range Diff(have, want) {
		stale = append(stale, d.Path)
		stale = append(stale, want.Names(d.Path)...)
	}
	slices.Sort(stale)
	for _, name := range slices.Compact(stale) {
		if err := replace(path.Join(root, name), have[name], want[name], created); err != nil {
			return fmt.Errorf("impose %s on %s: %w", name, root, err)
		}
	}
	return nil
}

func replace(full string, have, want Entry, created map[uint64]string) error {
	if have.IsDir() && want.IsDir() {
		return setAttributes(full, have, want)
	}
	// A file may have replaced the parent by now.
	if err := os.RemoveAll(full); err != nil && !errors.Is(err, unix.ENOTDIR) {
		return err
	}
	if want.Mode == 0 {
		return nil
	}
	if first, linked := created[want.Ino]; linked {
		return os.Link(first, full)
	}
	created[want.Ino] = full
	if err := create(full, want); err != nil {
		return err
	}
	return setAttributes(full, Entry{}, want)
}

func create(full string, e Entry) error {
	switch {
	case e.IsDir():
		return os.MkdirAll(full, 0o700)
	case e.IsSymlink():
		return os.Symlink(e.Target, full)
	case e.Errno != 0:
		return fmt.Errorf("its data is unknown: %w", e.Errno)
	}
	return os.WriteFile(full, e.Data.Bytes(), 0o600)
}

func setAttributes(full string, have, want Entry) error {
	err := os.Lchown(full, int(want.UID), int(want.GID))
	if want.IsSymlink() {
		return err
	}
	for name := range have.Xattrs {
		err = errors.Join(err, unix.Removexattr(full, name))
	}
	for name, value := range want.Xattrs {
		err = errors.Join(err, unix.Setxattr(full, name, []byte(value), 0))
	}
	if have.Quota != "" {
		err = errors.Join(err, unix.Removexattr(full, LocalQuotaXattr))
	}
	if want.Quota != "" {
		err = errors.Join(err, unix.Setxattr(full, LocalQuotaXattr, []byte(want.Quota), 0))
	}
	return errors.Join(err, unix.Chmod(full, want.Mode&0o7777))
}
