package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// Clone makes the new directory target from one in a snapshot. It works under a temporary name.
func Clone(ctx context.Context, s *vfs.Session, source, target string) (totals snapclone.Totals, _ error) {
	dir, name, below, err := Split(source)
	if err != nil {
		return totals, err
	}
	if _, err := os.Lstat(target); !errors.Is(err, unix.ENOENT) {
		return totals, cmp.Or(err, fmt.Errorf("%q exists: name a new directory", target))
	}
	from, err := locate(ctx, s, dir, strings.Split(filepath.Join(wire.SnapDirName, name, below), "/")...)
	if err != nil {
		return totals, err
	}
	parent := filepath.Dir(filepath.Clean(target))
	if _, err := locate(ctx, s, parent); err != nil {
		return totals, err
	}
	partial, err := os.MkdirTemp(parent, ".partial-clone-")
	if err != nil {
		return totals, err
	}
	to, err := locate(ctx, s, parent, filepath.Base(partial))
	if err == nil {
		totals, err = snapclone.Tree(ctx, s.Client, from, to)
	}
	if err == nil {
		err = unix.Renameat2(unix.AT_FDCWD, partial, unix.AT_FDCWD, target, unix.RENAME_NOREPLACE)
	}
	if err != nil {
		return totals, errors.Join(fmt.Errorf("clone to %q: %w", target, err), os.RemoveAll(partial))
	}
	return totals, syncDir(parent)
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// locate finds a directory of a mount in the session, and then the names below it.
func locate(ctx context.Context, s *vfs.Session, dir string, names ...string) (wire.Ino, error) {
	var st unix.Stat_t
	var cluster string
	_, err := SnapDir(dir)
	if err = cmp.Or(err, unix.Stat(dir, &st), Xattr(dir, "ceph.cluster_fsid", "%s", &cluster)); err != nil {
		return 0, err
	}
	if cluster != s.Cluster().String() {
		return 0, fmt.Errorf("%q is in the cluster %s, but the configuration is for %v", dir, cluster, s.Cluster())
	}
	if err := syncDir(dir); err != nil {
		return 0, err
	} // no rank may know of it yet
	k := &client.Caller{Cancel: ctx.Done()}
	e, err := s.Client.Lookup(k, wire.Ino(st.Ino), ".")
	for i := 0; i < len(names) && err == nil; i++ {
		e, err = s.Client.Lookup(k, e.Ino, names[i])
	}
	if err != nil || e.Attr.Mode&unix.S_IFMT != unix.S_IFDIR {
		return 0, fmt.Errorf("open %q with the configuration's key: %w", filepath.Join(dir, filepath.Join(names...)), cmp.Or(err, error(unix.ENOTDIR)))
	}
	return e.Ino, nil
}
