package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
	"github.com/capstan-fs/capstan/wire"
)

// Removed counts what RemoveTree has deleted.
type Removed struct {
	Files     uint64 `json:"files"`
	Dirs      uint64 `json:"directories"`
	Snapshots uint64 `json:"snapshots"`
	Schedules uint64 `json:"schedules"`
	Failures  uint64 `json:"failures"`
}

// RemoveTree deletes a directory with all below it, and the snapshots and schedules of those directories.
// It follows no symbolic link, enters no other mount, and goes on after a failure.
func (c Copier) RemoveTree(ctx context.Context, path string) (Removed, error) {
	path, err := physicalPath(path)
	if err != nil {
		return Removed{}, err
	}
	parent, err := nofollow.OpenDir(filepath.Dir(path))
	if err != nil {
		return Removed{}, nofollow.Wrap(path, err)
	}
	defer parent.Close()
	top, err := parent.Descend([]string{filepath.Base(path)})
	if err != nil {
		return Removed{}, nofollow.Wrap(path, err)
	}
	if _, live, _ := top.GetXattr("ceph.dir.rsubdirs"); !live || top.MountedIn(parent) {
		top.Close()
		return Removed{}, fmt.Errorf("%q is not a live directory below the root of a Capstan mount", path)
	}
	volumes, err := treecopy.FindAdoptions(top, true)
	if err := cmp.Or(err, checkNoRecords(top), checkNoVolumes(top), volumes.Refusal(top)); err != nil {
		top.Close()
		return Removed{}, fmt.Errorf("%q: %w", path, err)
	}
	r := &removal{volumes: volumes, onFailure: c.OnFailure}
	treewalk.Walk(ctx, c.Jobs, &removedDir{removal: r, parent: &removedDir{node: parent}, node: top, path: path})
	done := Removed{r.files.Load(), r.dirs.Load(), r.snapshots.Load(), r.schedules.Load(), r.failures.Load()}
	if done.Failures > 0 {
		err = fmt.Errorf("%d entries could not be removed", done.Failures)
	}
	return done, errors.Join(err, ctx.Err(), parent.Fsync())
}

// checkNoRecords refuses /volumes, and a directory in a tree of records.
func checkNoRecords(dir *node) error {
	var below nofollow.ID // the ancestor before above
	for above := range ancestors(dir) {
		isRoot := wire.Ino(above.Ino) == wire.RootIno
		for _, name := range append(ownrecords.Trees(), ownrecords.Volumes) {
			st, err := above.StatEntry(name)
			if isRoot && err != nil && !errors.Is(err, unix.ENOENT) {
				return nofollow.Wrap("/"+name, err)
			}
			isVolumes := isRoot && name == ownrecords.Volumes && st.Uid == 0 && st.Ino == dir.Ino
			if isVolumes || st.Ino == below.Ino && ownrecords.IsTree(isRoot, name, perm.File{Mode: st.Mode, UID: st.Uid}) {
				return fmt.Errorf("%w, which this command never deletes", ownrecords.ErrReserved)
			}
		}
		if isRoot {
			break
		}
		below = above.ID()
	}
	return nil
}

func checkNoVolumes(dir *node) error {
	volumes, err := treecopy.FindVolumes(dir, nil, treecopy.KeepRecords)
	return cmp.Or(err, volumes.Refusal())
}

// physicalPath returns the full path that the kernel would mean. filepath.Abs takes `..` for the parent of a
// symbolic link, also of one in $PWD, and not for the parent of its target.
func physicalPath(path string) (string, error) {
	dir, err := nofollow.OpenDir(path)
	if err != nil {
		return "", nofollow.Wrap(path, err)
	}
	defer dir.Close()
	return os.Readlink(dir.ProcPath())
}

type removal struct {
	files, dirs, snapshots, schedules, failures atomic.Uint64

	volumes treecopy.Adoptions // the walk leaves their directories alone

	reporting sync.Mutex
	onFailure func(path string, err error)
}

// removedDir implements treewalk.Dir.
type removedDir struct {
	*removal
	parent *removedDir
	node   *nofollow.Node
	path   string
	stays  atomic.Bool // something below it does
}

// count notes the result of a removal. What somebody else has removed meanwhile is no failure.
func (d *removedDir) count(n *atomic.Uint64, path string, err error) {
	switch {
	case err == nil && n != nil:
		n.Add(1)
	case err != nil && !errors.Is(err, unix.ENOENT):
		d.failures.Add(1)
		d.stays.Store(true)
		d.reporting.Lock()
		defer d.reporting.Unlock()
		d.onFailure(path, err)
	}
}

func (d *removedDir) List() []treewalk.Entry {
	entries, err := d.node.List()
	d.count(nil, d.path, err)
	return entries
}

func (d *removedDir) Visit(_ int, e treewalk.Entry) treewalk.Dir {
	path := filepath.Join(d.path, e.Name)
	if e.Kind != unix.S_IFDIR {
		d.count(&d.files, path, d.node.Unlink(e.Name))
		return nil
	}
	sub, err := d.node.Open(e.Name, unix.O_PATH|unix.O_DIRECTORY)
	if err == nil && sub.MountedIn(d.node) {
		err = nofollow.ErrOtherMount
	} else if err == nil {
		err = d.volumes.Refusal(sub)
	}
	if err != nil {
		sub.Close()
		d.count(nil, path, err)
		return nil
	}
	return &removedDir{removal: d.removal, parent: d, node: sub, path: path}
}

// Leave deletes the snapshots last, when no ordinary entry hides them. Those of a directory that must
// stay are kept.
func (d *removedDir) Leave(complete bool) {
	defer d.node.Close()
	if complete && !d.stays.Load() {
		name := filepath.Base(d.path)
		err := d.parent.node.Rmdir(name)
		if errors.Is(err, unix.ENOTEMPTY) {
			if err = d.deleteSnapshots(); err == nil {
				err = d.parent.node.Rmdir(name)
			}
		}
		d.count(&d.dirs, d.path, err)
	}
	if d.stays.Load() {
		d.parent.stays.Store(true)
	}
}

func (d *removedDir) deleteSnapshots() error {
	snapDir, err := d.node.Open(wire.SnapDirName, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer snapDir.Close()
	if !client.InSnapshot(wire.Ino(snapDir.Ino)) {
		return unix.ENOTEMPTY // somebody is still working here
	}
	if err := snapDir.RemoveXattr(wire.SnapScheduleXattr); err == nil {
		d.schedules.Add(1)
	} else if !errors.Is(err, unix.ENODATA) {
		return explain(err)
	}
	for {
		entries, err := snapDir.List()
		if len(entries) == 0 {
			return err
		}
		for _, e := range entries {
			d.count(&d.snapshots, filepath.Join(d.path, wire.SnapDirName, e.Name), snapDir.Rmdir(e.Name))
		}
	}
}
