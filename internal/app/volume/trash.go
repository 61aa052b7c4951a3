package volume

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// A removed volume is renamed in place, which needs no new directory on a full cluster. The leading
// monitor then deletes it like any client.
const (
	removedPrefix = ".removed."
	deleteBatch   = 256 // entries that each level of the tree holds in memory
	maxDepth      = 100 // deeper directories are moved to the top of the volume
	maxPasses     = 32  // over one directory, before the next attempt
	reapInterval  = time.Second
	reapRetry     = 10 * time.Second
)

// Remove revokes every key that is confined to the volume and frees its name. The data is deleted in
// the background.
func (m *Manager) Remove(ctx context.Context, name string) error {
	_, err := m.onVolume(ctx, name, func(t *tree) (Info, error) {
		_, dir, err := t.open(name)
		if err == nil {
			err = m.revokeAll(ctx, name)
		}
		if err == nil {
			err = t.discard(name, dir)
		}
		if err != nil && (!errors.Is(err, ErrNotFound) || dir != 0) {
			return Info{}, err
		}
		// Also if it is gone: an earlier call may have ended here. A key may have been made meanwhile.
		if err := m.revokeAll(ctx, name); err != nil {
			return Info{}, err
		}
		if _, err := m.env.MonCommand(ctx, "trash", "filled"); err != nil {
			return Info{}, err
		}
		if err := m.removeRates(ctx, name); err != nil {
			return Info{}, err
		}
		return Info{}, err
	})
	return err
}

func (t *tree) discard(name string, dir wire.Ino) error {
	top, err := t.lookup(wire.RootIno, volumesDir)
	if err == nil {
		err = t.clearFlags(dir)
	}
	if err == nil {
		err = t.Rename(t.caller(), top.Ino, name, top.Ino, removedName(name, dir), 0)
	}
	if missing(err) {
		return ErrNotFound
	}
	return errors.Join(err, t.Sync(t.ctx))
}

// removedName ends in the inode number, so that no directory of a user has such a name by chance.
func removedName(name string, dir wire.Ino) string { return removedPrefix + name + "." + dir.String() }

func isRemoved(e client.DirEntry) bool {
	return strings.HasPrefix(e.Name, removedPrefix) && strings.HasSuffix(e.Name, "."+e.Ino.String())
}

// Monitor is the monitor in which Reap runs.
type Monitor interface {
	Leading() bool
	State() mon.State
}

// Reap deletes removed volumes whenever the monitor leads, until ctx ends.
func Reap(ctx context.Context, env *connect.Env, monitor Monitor) {
	for pause := reapInterval; ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = reapInterval
		trash := monitor.State().Trash
		if trash.Emptied == trash.Filled || !monitor.Leading() {
			continue
		}
		m := NewManager(env)
		err := errors.Join(m.withTree(ctx, (*tree).deleteRemoved), m.Close())
		if err == nil {
			_, err = env.MonCommand(ctx, "trash", "emptied", strconv.FormatUint(trash.Filled, 10))
		}
		if err != nil && ctx.Err() == nil {
			env.Log.Warn().Err(err).Msg("cannot delete removed volumes yet")
			pause = reapRetry
		}
	}
}

func (t *tree) deleteRemoved() error {
	top, err := t.lookup(wire.RootIno, volumesDir)
	if err == nil {
		err = t.deleteEntries([]wire.Ino{top.Ino})
	}
	if missing(err) {
		return nil
	}
	return err
}

// deleteEntries empties the last directory of a path that begins at /volumes, where it deletes only
// what was removed. It goes on after a failure, and returns the first.
func (t *tree) deleteEntries(path []wire.Ino) error {
	var g errgroup.Group
	g.SetLimit(parallel)
	for cookie := uint64(0); ; {
		entries, next, err := t.readDir(path[len(path)-1], cookie, deleteBatch)
		if cookie = next; err != nil || len(entries) == 0 {
			return errors.Join(err, g.Wait())
		}
		for _, e := range entries {
			switch {
			case len(path) == 1 && !isRemoved(e):
			case isDir(e.Mode): // one at a time
				err := t.delete(path, e)
				g.Go(func() error { return err })
			default:
				g.Go(func() error { return t.delete(path, e) })
			}
		}
	}
}

func (t *tree) delete(path []wire.Ino, e client.DirEntry) error {
	dir, remove := path[len(path)-1], t.Unlink
	if isDir(e.Mode) {
		remove = t.Rmdir
	}
	err := remove(t.caller(), dir, e.Name)
	for pass := 0; pass < maxPasses && (errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.ENOTEMPTY)); pass++ {
		if err := t.makeRemovable(path, e, pass > 0); errors.Is(err, errHasSnapshots) {
			return nil
		} else if err != nil && !missing(err) {
			return err
		}
		err = remove(t.caller(), dir, e.Name)
	}
	if err != nil && !missing(err) {
		return fmt.Errorf("delete %q in directory %v: %w", e.Name, dir, err)
	}
	return nil
}

// errHasSnapshots leaves the empty directory of a volume until RemoveSnapshot has deleted the last one.
var errHasSnapshots = errors.New("the volume has snapshots")

// makeRemovable looks for snapshots only at the top, and where an earlier pass did not suffice.
func (t *tree) makeRemovable(path []wire.Ino, e client.DirEntry, again bool) error {
	t = t.branch()
	defer t.close()
	dir := path[len(path)-1]
	found, err := t.lookup(dir, e.Name)
	if err == nil {
		err = t.clearFlags(found.Ino)
	}
	if err != nil || !isDir(e.Mode) {
		return err
	}
	if len(path) > maxDepth {
		err := t.Rename(t.caller(), dir, e.Name, path[1], rand.Text(), wire.RenameNoReplace)
		if !errors.Is(err, syscall.EXDEV) { // an administrator has set a quota in between
			return err
		}
	}
	kept := false
	if again || len(path) == 1 {
		kept, err = t.deleteSnapshots(found.Ino, len(path) == 1)
	}
	if err = errors.Join(err, t.deleteEntries(append(slices.Clip(path), found.Ino))); err == nil && kept && again {
		return errHasSnapshots
	}
	return err
}
