package treecopy

import (
	"cmp"
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

var (
	errStays    = errors.New("the directory of this name could not be removed")
	errOccupied = errors.New("it has snapshots, or somebody has just added an entry")
)

// remove deletes an entry of the destination, or returns it if it is a directory to walk.
func (c *copier) remove(d *dir, name string) (*dir, error) {
	if c.pass == 1 && name == c.moves.stagingName {
		d.stays.Store(true)
		c.retry.Add(d.path(name), true)
		return nil, nil
	}
	old, sub, err := c.openSurplus(d, name)
	switch {
	case old == nil:
		return nil, err
	case sub == nil:
		defer old.Close()
		return nil, c.unlink(d, name, old)
	}
	flags, err := c.flagsOf(old)
	if err == nil && flags != 0 && c.mayClear(0) {
		if err = old.SetFlags(0); err == nil {
			c.noteUnprotected(0)
		}
	}
	// An empty directory needs no rights of its own. For any other, the walk reports what is missing.
	if err = errors.Join(err, c.allow(old, unix.S_IRWXU)); err != nil && d.dst.Rmdir(name) == nil {
		sub.surplus.Close()
		sub.close()
		c.removed.Add(1)
		return nil, nil
	}
	return sub, nil
}

// openSurplus opens an entry that is to go, unless it is absent or excluded. A directory is ready for a walk.
func (r *run) openSurplus(d *dir, name string) (old *node, sub *dir, err error) {
	if old, err = d.existing(name); old == nil {
		return nil, nil, inDestination(err)
	}
	switch isDir := old.Kind() == unix.S_IFDIR; {
	case r.excludes(d, name, isDir), d.depth <= 1 && r.keptRecords.IsVolumeRecord(d.path(name), old.Mode, old.Uid):
		d.stays.Store(true)
	case !isDir:
		return old, nil, nil
	case r.keptRecords.holdsVolume(d, name):
		err = inDestination(errVolume(r.keptRecords.Volumes[d.path(name)]))
	case old.MountedIn(d.dst):
		err = inDestination(nofollow.ErrOtherMount)
	case r.keptRecords.adoptions.Refusal(old) != nil:
		err = inDestination(r.keptRecords.adoptions.Refusal(old))
	case r.roots.srcID.is(old):
		err = errOverlap
	default:
		if sub, err = r.child(d, name); err != nil {
			break
		}
		sub.dst, sub.narrow = old, true
		sub.stays.Store(len(r.needed) > 0 && r.needed[d.path(name)] && r.sourceLacks(d.path(name)))
		if err = sub.listSurplus(); err == nil {
			return old, sub, nil
		}
	}
	old.Close()
	return nil, nil, err
}

func (c *copier) unlink(d *dir, name string, old *node) error {
	err := c.despiteFlags(old, 0, func() error { return d.dst.Unlink(name) })
	if err == nil {
		c.removed.Add(1)
	}
	return inDestination(err)
}

// leaveRemoved keeps quiet about a directory that stays for the sake of an entry.
func (c *copier) leaveRemoved(d *dir) error {
	if d.stays.Load() {
		return nil
	}
	err := d.parent.dst.Rmdir(d.name)
	if err == nil {
		c.removed.Add(1)
	} else if errors.Is(err, unix.ENOTEMPTY) {
		err = errors.Join(err, errOccupied)
	}
	return inDestination(err)
}

// removeNow returns when the name is free.
func (c *copier) removeNow(ctx context.Context, d *dir, name string) error {
	sub, err := c.remove(d, name)
	if sub == nil {
		return err
	}
	walkWith(ctx, 1, c.run, c, sub)
	if sub.stays.Load() {
		return inDestination(errStays)
	}
	return ctx.Err()
}

// Remove deletes a tree that a copier has made, whatever its modes and flags. It returns the first error.
func Remove(ctx context.Context, parent *nofollow.Node, name string) (first error) {
	c := &Copy{Jobs: 1, Delete: true, Records: MirrorRecords, OnFailure: func(path string, err error) { first = cmp.Or(first, nofollow.Wrap(path, err)) }}
	x := &copier{run: &run{Copy: c, ctx: ctx, roots: &roots{}, uid: uint32(os.Geteuid())}}
	err := x.removeNow(ctx, &dir{dst: parent}, name)
	return cmp.Or(first, err)
}
