package client

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Snapshots are reached by the usual calls, below the name .snap of any directory. This file has the rest.

// InSnapshot reports whether a number is that of a .snap directory or of something below one. It also
// knows their ShownIno, except in a mount whose root lies in a snapshot.
func InSnapshot(ino wire.Ino) bool { return snapio.InSnapshot(ino) || snapview.IsShown(ino) }

// ShownIno is the st_ino of an inode. A double holds it exactly. It is below 2^53, except for a .snap
// directory itself.
func (c *Client) ShownIno(ino wire.Ino) wire.Ino { return c.snaps.Shown(ino) }

// SnapDir is the number of a directory's .snap, even if an ordinary entry hides that. It is valid while the
// directory is referenced.
func SnapDir(dir wire.Ino) wire.Ino { return dir | snapio.SnapshotBit }

// Snapshots lists those of a directory, oldest first. With 0 it lists all, including the deleted ones that
// still take space; that needs an unrestricted key.
func (c *Client) Snapshots(k *Caller, dir wire.Ino) ([]wire.Snapshot, error) {
	return c.FindSnapshots(k, SnapshotQuery{Dir: dir})
}

// SnapshotQuery selects snapshots.
type SnapshotQuery struct {
	Dir     wire.Ino // as for Snapshots
	Name    string   // empty: any
	Details bool     // measure them, which asks every PG; a rank of version 0.3.0 does not
}

// FindSnapshots is Snapshots for a query.
func (c *Client) FindSnapshots(k *Caller, q SnapshotQuery) ([]wire.Snapshot, error) {
	return viewed(c, k, q.Dir, func(o *op.Op, dir wire.Ino) ([]wire.Snapshot, error) {
		return c.snaps.List(o, wire.SnapRequest{Dir: dir, Named: q.Name, Details: q.Details})
	})
}

// NoteClone records that a directory is being cloned from one in a snapshot, so that listings name it.
func (c *Client) NoteClone(k *Caller, from, to wire.Ino) error {
	o := c.env.Begin(k)
	defer o.End()
	return c.snaps.NoteClone(o, from, to)
}

// findLive is snapview.View.Find.
func (c *Client) findLive(k *Caller, dir wire.Ino) (release func(), _ error) {
	_, err := c.byNumber(k, dir, ".")
	return func() { c.Forget(dir, 1) }, err
}

// enterSnapshots makes the root of the mount the .snap of its present root, or a directory below that.
func (c *Client) enterSnapshots(k *Caller, names []string) error {
	top := snapview.Top{Ino: SnapDir(c.Root())}
	for _, name := range names {
		e, err := c.Lookup(k, top.Ino, name) // its reference stays
		if err != nil {
			return err
		} else if e.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR {
			return syscall.ENOTDIR
		}
		st, err := viewed(c, k, e.Ino, c.snaps.Stat)
		if err != nil {
			return err
		}
		top = snapview.Top{Ino: e.Ino, Live: st.Ino}
	}
	c.snaps.Top = top
	return nil
}

// enterSnapshot makes the root of a snapshot that of the mount.
func (c *Client) enterSnapshot(k *Caller, ref wire.SnapRef) (err error) {
	o := c.env.Begin(k)
	defer o.End()
	c.snaps.Top, err = c.snaps.Referenced(o, ref)
	return err
}

// ReadOnly reports whether the root of the mount lies in a snapshot.
func (c *Client) ReadOnly() bool { return c.snaps.Top.Live != 0 }

// notRealEntry explains the failure to move or remove a name, if that is .snap. It acts as a mount point.
func notRealEntry(name string, err error) error {
	if name == wire.SnapDirName && errors.Is(err, syscall.ENOENT) {
		return syscall.EBUSY
	}
	return err
}

// Clone gives a file that Mknod has just made the data and times of a file in a snapshot, without a copy.
// It reports false, and does nothing, for a file that must be copied instead. The caller checks permissions.
func (c *Client) Clone(k *Caller, from, to wire.Ino) (bool, error) {
	return named(c, k, to, func(o *op.Op, in *inode.Inode) (bool, error) { return c.snaps.Clone(o, from, in) })
}

// viewed is named for an inode that is InSnapshot.
func viewed[T any](c *Client, k *Caller, ino wire.Ino, f func(*op.Op, wire.Ino) (T, error)) (none T, _ error) {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return none, err
	}
	o := c.env.Begin(k)
	defer o.End()
	return f(o, ino)
}

// reading runs a call that reads the data of f.
func reading[T any](c *Client, o *op.Op, f *File, read func() (T, error)) (T, error) {
	if f.snap != nil {
		return snapview.Use(c.snaps, o, f.snap, read)
	}
	return read()
}

func snapshotFile(h *snapview.Handle) *File { return &File{Keep: true, h: &h.Handle, snap: h} }

// lookupSnapDir prefers a real entry of that name.
func lookupSnapDir(c *Client, k *Caller, dir wire.Ino) (Entry, error) {
	e, err := c.lookup(k, dir, wire.SnapDirName)
	if !errors.Is(err, syscall.ENOENT) {
		return e, err
	} else if e.TTL > 0 {
		c.cached(dir, func(dir *inode.Inode) { c.kernel.Written(dir, false, wire.SnapDirName) })
	}
	return viewed(c, k, dir, c.snaps.SnapDir)
}

// checkHidingSnapshots leaves the name .snap to the directory's owner. Others who may write there could
// hide its snapshots behind a directory with forged ones.
func checkHidingSnapshots(c *Client, k *Caller, dir wire.Ino, name string) error {
	if name != wire.SnapDirName || InSnapshot(dir) {
		return nil
	}
	o := c.env.Begin(k)
	defer o.End()
	return c.snaps.CheckOwner(o, dir)
}

// restoreSnapshots adds the predecessor's open files in snapshots.
func restoreSnapshots(c *Client, state *mountstate.State, files map[uint64]*File) {
	const nodeBits = snapio.SnapshotBit<<1 - 1
	defer c.env.Begin(nil).End()
	for _, d := range state.Dirs.All() {
		c.snaps.Restore(wire.Ino(d.Node)&nodeBits, wire.Ino(d.Parent)&nodeBits, d.Name.String(), d.Lookups)
	}
	for _, saved := range state.Files.All() {
		if InSnapshot(saved.Ino) {
			c.snaps.Restore(saved.Ino, wire.Ino(saved.ErrorsSeen), saved.Name.String(), 1)
			h := c.snaps.NewHandle(saved.Ino)
			h.RestoreInSnapshot(saved)
			files[saved.Handle] = snapshotFile(h)
		}
	}
}
