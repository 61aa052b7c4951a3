package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/wire"
)

// checkChanges fails if an entry of the live directory would stop the changes halfway.
func (c Copier) checkChanges(ctx context.Context, live *node, dir string, changes []snapdiff.Change) error {
	root, err := os.OpenRoot(live.ProcPath())
	if err != nil {
		return err
	}
	touched := map[string]bool{".": false} // true for a directory that is to be removed
	for _, change := range changes {
		if change.Kind != snapdiff.Added {
			touched[change.OldPath] = change.Dir && change.Kind == snapdiff.Removed
		}
	}
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(max(1, c.Jobs))
	for name, removed := range touched {
		if running.Err() != nil {
			break
		}
		group.Go(func() error {
			err := checkFlags(root, name)
			if err == nil && removed {
				err = checkNoSnapshots(root, name)
			}
			// Removing or renaming an entry does not need the right to read it.
			if err == nil || errors.Is(err, unix.EACCES) {
				return nil
			}
			return fmt.Errorf("cannot restore %q: %w", filepath.Join(dir, name), err)
		})
	}
	return errors.Join(group.Wait(), ctx.Err(), root.Close())
}

func checkFlags(root *os.Root, name string) error {
	if info, err := root.Lstat(name); err != nil || !info.IsDir() && !info.Mode().IsRegular() {
		return err
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err == nil && wire.InodeFlags(flags)&(wire.InodeImmutable|wire.InodeAppendOnly) != 0 {
		err = errors.New("it is immutable or append-only: clear that with chattr -ia")
	}
	return errors.Join(err, f.Close())
}

func checkNoSnapshots(root *os.Root, dir string) error {
	name := filepath.Join(dir, wire.SnapDirName)
	if info, err := root.Lstat(name); err != nil || !client.InSnapshot(inoOf(info)) {
		return err
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	if _, err = f.Readdirnames(1); errors.Is(err, io.EOF) {
		return f.Close()
	}
	err = cmp.Or(err, errors.New("it has snapshots and would be removed: delete them, or move it away"))
	return errors.Join(err, f.Close())
}

func inoOf(info os.FileInfo) wire.Ino { return wire.Ino(info.Sys().(*syscall.Stat_t).Ino) }
