package treecopy

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// mkdir makes a directory that only the caller can enter, until leave gives it its owner and mode.
func mkdir(parent *node, name string) error {
	if name == wire.SnapDirName { // in Capstan, only a rename makes an ordinary entry of this name
		temporary := temporaryFor(name)
		if err := mkdir(parent, temporary); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
		return nofollow.Call("rename", func() error { return unix.Renameat(parent.FD, temporary, parent.FD, name) })
	}
	return nofollow.Call("mkdir", func() error { return unix.Mkdirat(parent.FD, name, unix.S_IRWXU) })
}

// enter creates or opens the copy of a directory. It closes src and was.base, or its result does.
func (c *copier) enter(parent *dir, name string, src *node, was past) (_ *dir, err error) {
	d, err := c.child(parent, name)
	if err != nil {
		d = &dir{}
	}
	d.src, d.past = src, was
	if err == nil && c.roots.dstID.is(src) {
		err = errOverlap
	}
	if err == nil {
		err = inSource(src.MakeReadable())
	}
	if err == nil {
		err = inDestination(c.openOrMakeDir(d))
	}
	if err == nil {
		err = c.prepare(d)
	}
	if err != nil {
		d.close()
		return nil, err
	}
	c.noteStaging(d)
	return d, nil
}

func (c *copier) openOrMakeDir(d *dir) error {
	old, err := d.parent.existing(d.name)
	if err != nil {
		return err
	}
	if d.past.base != nil && (old == nil || old.Kind() != unix.S_IFDIR || d.past.base.Kind() != unix.S_IFDIR) {
		d.past.base.Close()
		d.past.base = nil
	}
	if old != nil && old.Kind() == unix.S_IFDIR {
		if err := c.checkMount(d.parent, d.name, d.src, old); err != nil {
			old.Close()
			return err
		}
		d.dst = old
		return nil
	}
	if old != nil {
		defer old.Close()
		if err := c.despiteFlags(old, 0, func() error { return d.parent.dst.Unlink(d.name) }); err != nil {
			return err
		}
	}
	if err := c.despiteQuota(d.parent, "", func() error { return mkdir(d.parent.dst, d.name) }); err != nil {
		return err
	}
	d.fresh, d.only = true, nil
	d.dst, err = d.parent.dst.Open(d.name, unix.O_PATH|unix.O_DIRECTORY)
	return err
}

// existing opens an entry of the destination, and returns nil if there is none.
func (d *dir) existing(name string) (*node, error) {
	if d.dst == nil || d.fresh && !d.arrivals.Load() {
		return nil, nil
	}
	n, err := d.dst.Open(name, unix.O_PATH)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	if err == nil && name == wire.SnapDirName && client.InSnapshot(wire.Ino(n.Ino)) {
		if _, inCapstan, _ := n.GetXattr("ceph.cluster_fsid"); inCapstan { // a mkdir in it would take a snapshot
			n.Close()
			return nil, nil
		}
	}
	return n, err
}

// startedBare reports whether dst is known to have been created without ACLs.
func (d *dir) startedBare() bool { return d.fresh && d.parent != nil && !d.parent.inherits }

// prepare makes a directory ready for its entries. It fails only if they cannot be copied.
func (c *copier) prepare(d *dir) (err error) {
	if c.roots.overlap(d) {
		return errOverlap
	}
	c.check(d, "", c.deferDirFlags(d))
	if err := c.allow(d.dst, unix.S_IRWXU); err != nil {
		return inDestination(err)
	}
	if err := c.markOrigin(d); err != nil {
		return inDestination(err)
	}
	if !d.startedBare() {
		if _, d.inherits, err = d.dst.GetXattr(defaultACL); err != nil {
			return inDestination(err)
		}
	}
	if d.fresh && d.inherits && !c.skips(defaultACL) { // once here is cheaper than for each entry
		if err := d.dst.RemoveXattr(defaultACL); err != nil {
			return inDestination(err)
		}
		d.inherits = false
	}
	c.findVirtualXattrs(d)
	if d.virtual {
		c.check(d, "", c.copySettings(d))
	}
	if c.pass == 1 || d.fresh {
		c.dirs.Add(1)
	}
	return c.chooseEntries(d)
}

// allow gives the owner of n rights that it lacks. The mode is set again later.
func (c *copier) allow(n *node, rights uint32) error {
	if c.uid == 0 || n.Uid != c.uid || n.Perm()&rights == rights {
		return nil
	}
	return n.Chmod(n.Perm() | rights)
}

func (c *copier) deferDirFlags(d *dir) error {
	want, err := c.flagsOf(d.src)
	if err != nil {
		return inSource(err)
	}
	var have uint32
	if !d.fresh && (want != 0 || c.Delete) {
		if have, err = c.flagsOf(d.dst); err != nil {
			return inDestination(err)
		}
	}
	return c.deferFlags(d, "", d.dst, want, have)
}

func (c *copier) copySettings(d *dir) error {
	layout, err := c.findDirLayout(d)
	if err != nil || c.keepsSettings(d) {
		return err
	}
	return errors.Join(c.copyDirLayout(d, layout), c.noteQuota(d))
}

func (c *copier) leave(d *dir) error {
	switch {
	case d.src == nil:
		return c.leaveRemoved(d)
	case d.partial && c.syncer.needsFsync(d.dst):
		return inDestination(d.dst.Fsync())
	case d.partial:
		return nil
	}
	want, err := c.wanted(d.src)
	if err != nil {
		return err
	}
	fsync := c.syncer.needsFsync(d.dst)
	if err = d.dst.Stat(); err == nil && fsync {
		err = d.dst.MakeReadable() // while the mode still allows it
	}
	if err != nil {
		return inDestination(err)
	}
	err = c.apply(d, want, d.dst, d.fresh, d.startedBare())
	if fsync {
		err = errors.Join(err, d.dst.Fsync())
	}
	return inDestination(err)
}
