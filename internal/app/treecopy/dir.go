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

// enter creates or opens the copy of a directory. The result owns src.
func (c *copier) enter(parent *dir, name string, src *node) (*dir, error) {
	d := &dir{parent: parent, name: name, src: src}
	if c.roots.dstID.is(src) {
		return nil, errOverlap
	}
	if err := src.MakeReadable(); err != nil {
		return nil, inSource(err)
	}
	if err := c.openOrMakeDir(d); err != nil {
		return nil, inDestination(err)
	}
	if err := c.prepare(d); err != nil {
		d.dst.Close()
		return nil, err
	}
	return d, nil
}

func (c *copier) openOrMakeDir(d *dir) error {
	old, err := d.parent.existing(d.name)
	if err != nil {
		return err
	}
	if old != nil && old.Kind() == unix.S_IFDIR {
		d.dst = old
		return nil
	}
	d.parent.quota.lift()
	if old != nil {
		old.Close()
		if err := d.parent.dst.Unlink(d.name); err != nil {
			return err
		}
	}
	if err := mkdir(d.parent.dst, d.name); err != nil {
		return err
	}
	d.fresh = true
	d.dst, err = d.parent.dst.Open(d.name, unix.O_PATH|unix.O_DIRECTORY)
	return err
}

// existing opens an entry of the destination, and returns nil if there is none.
func (d *dir) existing(name string) (*node, error) {
	if d.fresh && !d.staged(name) {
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
	if c.uid != 0 && d.dst.Uid == c.uid && d.dst.Perm()&unix.S_IRWXU != unix.S_IRWXU {
		if err := d.dst.Chmod(d.dst.Perm() | unix.S_IRWXU); err != nil {
			return inDestination(err)
		}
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
	if d.parent != nil {
		d.quota = d.parent.quota
	}
	if c.findVirtualXattrs(d); d.virtual {
		c.check(d, "", c.copyDirLayout(d))
		c.check(d, "", c.noteQuota(d))
	}
	c.dirs.Add(1)
	return nil
}

func (c *copier) leave(d *dir) error {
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
	if err = c.apply(want, d.dst, d.fresh, d.startedBare()); fsync {
		err = errors.Join(err, d.dst.Fsync())
	}
	return inDestination(err)
}
