package client

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// This file has the calls for a server of another protocol, which needs more than POSIX offers.

// Description is what is current of an inode.
type Description struct {
	wire.Attr
	Ino     wire.Ino  // in a snapshot, that of the live inode
	TimeSeq uint32    // shows the changes that mtime does not; see wire.Contents
	Xattrs  []wire.KV // must not be changed
}

// Describe returns the current attributes and xattrs. It does not count the blocks of a sparse file.
func (c *Client) Describe(k *Caller, ino wire.Ino) (Description, error) {
	if InSnapshot(ino) {
		return viewed(c, k, ino, c.describeInSnapshot)
	}
	return paced(c, k, ino, func(o *op.Op, in *inode.Inode) (Description, error) {
		err := in.AwaitTruncate(o)
		if err == nil && !in.Shows(wire.MaskAll) {
			err = c.requests.Fetch(o, in, wire.MaskAll)
		}
		d := Description{Attr: in.Attr, Ino: in.Ino, TimeSeq: in.TimeSeq}
		if err == nil { // that reply has them only if it brings their cap
			d.Xattrs, err = c.requests.Xattrs(o, in)
		}
		return d, err
	})
}

func (c *Client) describeInSnapshot(o *op.Op, ino wire.Ino) (Description, error) {
	st, err := c.snaps.Stat(o, ino)
	if err != nil {
		return Description{}, err
	}
	d := Description{Attr: st.Attr, Ino: st.Ino, TimeSeq: st.TimeSeq, Xattrs: st.Xattrs}
	if d.Mode&syscall.S_IFMT == syscall.S_IFDIR { // its entries are counted elsewhere
		a, err := c.snaps.Getattr(o, ino)
		d.Attr = a.Attr
		return d, err
	}
	return d, nil
}

// ExpectedName is a name together with the inode that it is expected to lead to.
type ExpectedName struct {
	Dir  wire.Ino
	Name string
	Ino  *wire.Ino // 0: the name must be absent; nil: anything

	// Contents, unless nil, are those of a file that is to be removed or replaced. A rank before
	// version 0.4.0 ignores them.
	Contents *wire.Contents
}

// RenameIf is Rename, but fails with ECANCELED unless both names are as expected when the rank runs
// it. The caller checks permissions, and has made the file's data durable.
func (c *Client) RenameIf(k *Caller, from, to ExpectedName) error {
	return c.removeIf(k, &wire.Request{Op: wire.OpRename, Ino: from.Dir, Name: from.Name, NewDir: to.Dir, NewName: to.Name,
		Expect: &wire.Expect{Name: from.Ino, NewName: to.Ino, Contents: to.Contents}})
}

// RemoveIf is the same for Unlink, or for Rmdir.
func (c *Client) RemoveIf(k *Caller, name ExpectedName, isDir bool) error {
	r := &wire.Request{Op: wire.OpUnlink, Ino: name.Dir, Name: name.Name, Expect: &wire.Expect{Name: name.Ino, Contents: name.Contents}}
	if isDir {
		r.Op = wire.OpRmdir
	}
	return c.removeIf(k, r)
}

func (c *Client) removeIf(k *Caller, r *wire.Request) error {
	if InSnapshot(r.Ino) || InSnapshot(r.NewDir) || r.NewName == wire.SnapDirName {
		return syscall.EROFS
	}
	return c.remove(k, r)
}

// Life identifies the time between two evictions.
func (c *Client) Life() uint64 {
	defer c.env.Begin(nil).End()
	return uint64(c.sessions.Life)
}

// AwaitJournals waits until all requests so far are durable, at all ranks. It flushes no file data.
// It returns ErrLost if that life has ended, since an eviction may have lost some of them.
func (c *Client) AwaitJournals(k *Caller, life uint64) error {
	o := c.env.Begin(k)
	defer o.End()
	err := c.sessions.AwaitSafe(o, (*session.Session).Unsafe)
	if err == nil && uint64(c.sessions.Life) != life {
		return ErrLost
	}
	return err
}
