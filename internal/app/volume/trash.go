package volume

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// A removed volume is renamed in place, which needs no new directory on a full cluster. The leading
// monitor then deletes it like any client.
const (
	removedPrefix = ".removed."
	deleteBatch   = 256 // attempts of a clone that are removed at a time
	maxDepth      = 100 // deeper directories are moved to the top of the volume
	reapInterval  = time.Second
	reapRetry     = 10 * time.Second
)

// Remove revokes every key that is confined to the volume and frees its name and its claim. The data is
// deleted in the background. Of an adopted volume it removes only the records and the keys.
func (m *Manager) Remove(ctx context.Context, name string) error {
	_, err := m.onVolume(ctx, name, func(t *tree) (Info, error) {
		info, dir, err := t.open(name)
		if errors.Is(err, ErrAdopted) {
			err = m.removeAdopted(t, info)
		} else if err == nil {
			err = t.checkNoAdoptedSnapshots(name, dir)
			if err == nil {
				err = m.revokeAll(ctx, name)
			}
			if err == nil {
				err = t.discard(name, dir)
			}
		}
		if err != nil && (!errors.Is(err, ErrNotFound) || dir != 0) {
			return Info{}, err
		}
		// Also if it is gone: an earlier call may have ended here. A key may have been made meanwhile.
		if err := m.revokeAll(ctx, name); err != nil {
			return Info{}, err
		}
		if err := m.wakeReaper(ctx); err != nil {
			return Info{}, err
		}
		if err := t.forgetClaim(name); err != nil {
			return Info{}, err
		}
		if err := m.removeRates(ctx, name); err != nil {
			return Info{}, err
		}
		if err != nil {
			err = fmt.Errorf("%w; any key that was confined to %s is revoked", err, Path(name))
		}
		if mayHaveRead := dir == 0; mayHaveRead {
			return Info{}, cmp.Or(m.deleteMarkedSnapshots(t), err)
		}
		return Info{}, nil
	})
	return err
}

// wakeReaper has the leading monitor look for removed volumes.
func (m *Manager) wakeReaper(ctx context.Context) error {
	_, err := m.env.MonCommand(ctx, "trash", "filled")
	return err
}

func (t *tree) discard(name string, dir wire.Ino) error {
	top, err := t.top()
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

// MayBeRemoved reports whether a name in /volumes is like that of a volume whose deletion is under way.
func MayBeRemoved(name string) bool { return strings.HasPrefix(name, removedPrefix) }

func isRemoved(e client.DirEntry) bool {
	return MayBeRemoved(e.Name) && strings.HasSuffix(e.Name, "."+e.Ino.String())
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

// deleteRemoved goes on after a failure, and returns the first.
func (t *tree) deleteRemoved() error {
	top, err := t.top()
	if missing(err) {
		return nil
	}
	for again := true; again && err == nil; {
		r := &reaper{tree: t}
		walk := inowalk.Walk[wire.Ino]{Client: t.Client, Caller: t.caller, Jobs: parallel, Visit: r.visit, Leave: r.leave, OnError: r.fail}
		walk.Run(t.ctx, top.Ino, 0)
		again, err = r.moved.Load(), cmp.Or(r.err, t.ctx.Err())
	}
	return err
}

// reaper is one walk from /volumes through what was removed there.
type reaper struct {
	*tree
	moved atomic.Bool // a deep directory has gone to the top of its volume

	mu  sync.Mutex
	err error
}

// reaped is a directory, with the inode of its volume.
type reaped = inowalk.Dir[wire.Ino]

func (r *reaper) fail(d *reaped, name string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil && !missing(err) {
		r.err = fmt.Errorf("delete %q in directory %v: %w", name, d.Ino, err)
	}
}

func (r *reaper) visit(d *reaped, entry treewalk.Entry) (*reaped, error) {
	if d.Parent == nil && !MayBeRemoved(entry.Name) {
		return nil, nil
	}
	if err := r.checkStillRemoved(d); err != nil {
		return nil, err
	}
	if !isDir(entry.Kind) && d.Parent != nil {
		if err := r.Unlink(r.caller(), d.Ino, entry.Name); !errors.Is(err, syscall.EPERM) {
			return nil, err
		}
	}
	e, err := r.Lookup(r.caller(), d.Ino, entry.Name)
	if err != nil {
		return nil, err
	}
	enter, err := r.prepare(d, entry.Name, e)
	if !enter {
		r.Forget(e.Ino, 1)
		return nil, err
	}
	return d.Enter(entry.Name, e.Ino, cmp.Or(d.State, e.Ino)), nil
}

// checkStillRemoved returns ENOENT if an administrator has renamed the volume of d, to save what is left.
func (r *reaper) checkStillRemoved(d *reaped) error {
	if d.Parent == nil {
		return nil
	}
	for d.Parent.Parent != nil {
		d = d.Parent
	}
	e, err := r.Lookup(r.caller(), d.Parent.Ino, d.Name)
	if err == nil {
		r.Forget(e.Ino, 1)
	}
	return err
}

// prepare clears the flags of an entry, and reports whether it is a directory to empty here.
func (r *reaper) prepare(d *reaped, name string, e client.Entry) (enter bool, _ error) {
	if d.Parent == nil && !isRemoved(client.DirEntry{Name: name, Ino: e.Ino}) {
		return false, nil
	}
	flags, err := r.FlagsOf(r.caller(), e.Ino)
	if err == nil && flags != 0 {
		err = r.clearFlags(e.Ino)
	}
	switch {
	case err != nil:
		return false, err
	case !isDir(e.Attr.Mode):
		return false, r.Unlink(r.caller(), d.Ino, name)
	case d.Depth >= maxDepth:
		err := r.Rename(r.caller(), d.Ino, name, d.State, rand.Text(), wire.RenameNoReplace)
		if errors.Is(err, syscall.EXDEV) { // an administrator has set a quota in between
			return true, nil
		}
		r.moved.Store(true)
		return false, err
	case d.Parent == nil: // the sooner these go, the less they keep
		_, err = r.deleteSnapshots(e.Ino, true)
	}
	return err == nil, err
}

// leave keeps the empty directory of a volume until RemoveSnapshot has deleted its last snapshot.
func (r *reaper) leave(d *reaped, complete bool) error {
	if d.Parent == nil {
		return nil
	}
	defer r.Forget(d.Ino, 1)
	if err := r.checkStillRemoved(d); !complete || err != nil {
		return err
	}
	err := r.Rmdir(r.caller(), d.Parent.Ino, d.Name)
	if !errors.Is(err, syscall.ENOTEMPTY) {
		return err
	}
	kept, err := r.deleteSnapshots(d.Ino, d.Depth == 1)
	if err != nil || kept {
		return err
	}
	if err = r.Rmdir(r.caller(), d.Parent.Ino, d.Name); errors.Is(err, syscall.ENOTEMPTY) && r.moved.Load() {
		return nil // the next walk finds the rest
	}
	return err
}

// BeingRemoved reports whether a local directory of volumes has a removed volume of that name, which the monitors
// have yet to delete. It is false for any other directory, and for one that the caller may not list.
func BeingRemoved(dir, name string) bool {
	if filepath.Base(dir) != volumesDir {
		return false
	}
	entries, err := os.ReadDir(dir)
	return err == nil && slices.ContainsFunc(entries, func(e os.DirEntry) bool { return strings.HasPrefix(e.Name(), removedPrefix+name+".") })
}
