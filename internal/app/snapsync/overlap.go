package snapsync

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// targetInSource compares inodes, since symbolic links and further mounts give a directory many paths.
func (m *Mirror) targetInSource(ctx context.Context) (bool, error) {
	dir := m.Target
	rounds, err := List(dir, "mirror-")
	if errors.Is(err, unix.ENOENT) {
		dir = filepath.Dir(filepath.Clean(dir))
		_, err = SnapDir(dir)
	}
	var source, at unix.Stat_t
	var ours, theirs string
	err = cmp.Or(err, unix.Stat(m.Source, &source), unix.Stat(dir, &at),
		Xattr(m.Source, "ceph.cluster_fsid", "%s", &ours), Xattr(dir, "ceph.cluster_fsid", "%s", &theirs))
	if err != nil || ours != theirs {
		return false, err
	}
	for at.Ino != source.Ino {
		var parent unix.Stat_t
		dir += "/.."
		if err := unix.Stat(dir, &parent); err != nil {
			return false, &os.PathError{Op: "stat", Path: dir, Err: err}
		}
		if parent.Dev != at.Dev || parent.Ino == at.Ino {
			// A mount of a subdirectory hides its ancestors. Only the first round searches for
			// it, because that reads the whole source anyway.
			if wire.Ino(at.Ino) == wire.RootIno || len(rounds) > 0 {
				return false, nil
			}
			return holdsDir(ctx, m.Source, at.Ino)
		}
		at = parent
	}
	return true, nil
}

// holdsDir searches a live tree for a directory, without entering other mounts.
func holdsDir(ctx context.Context, dir string, ino uint64) (found bool, _ error) {
	var top, st unix.Stat_t
	if err := unix.Stat(dir, &top); err != nil {
		return false, &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	err := filepath.WalkDir(dir+"/", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			return nil
		}
		switch err = cmp.Or(ctx.Err(), err, unix.Lstat(path, &st)); {
		case errors.Is(err, unix.ENOENT): // it was removed meanwhile
			return nil
		case err != nil:
			return &os.PathError{Op: "search", Path: path, Err: err}
		case st.Dev != top.Dev:
			return fs.SkipDir
		case st.Ino == ino:
			found = true
			return fs.SkipAll
		}
		return nil
	})
	return found, err
}
