package vfs

import (
	"errors"
	"fmt"
	"path"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// Record looks up a record of Capstan's own, or a directory of them, and applies ownrecords.Check. dir is
// the parent of fromRoot.
func (c *Call) Record(dir *Node, fromRoot string, fileType uint32) (*Node, error) {
	n, err := c.Existing(Place{Dir: dir, Name: path.Base(fromRoot)})
	if err != nil {
		return nil, err
	}
	f, err := c.Permissions(n.Ino)
	if err != nil {
		return nil, err
	}
	if err := ownrecords.Check(fromRoot, f, fileType); err != nil {
		return nil, err
	}
	return n, nil
}

// RecordsDir returns a directory in a tree of records, and checks each directory on the way. With create,
// it makes those that are missing.
func (c *Call) RecordsDir(fromRoot string, create bool) (_ *Node, err error) {
	parent := c.root
	if above := path.Dir(fromRoot); above != "." {
		if parent, err = c.RecordsDir(above, create); err != nil {
			return nil, err
		}
	}
	dir, err := c.Record(parent, fromRoot, syscall.S_IFDIR)
	if !create || !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ESTALE) {
		return dir, err
	}
	made, err := c.Client.Mknod(c.K, parent.Ino, path.Base(fromRoot), client.Make{Mode: syscall.S_IFDIR | 0o700})
	c.Hold(made)
	if err != nil && !errors.Is(err, syscall.EEXIST) {
		return nil, fmt.Errorf("create /%s: %w", fromRoot, err)
	}
	return c.Record(parent, fromRoot, syscall.S_IFDIR)
}

// HideRecords makes the names of the trees of records in the session's root and in snapshots fail with EACCES,
// whatever the caller's rights and whichever link leads there.
func (c *Call) HideRecords() { c.hidesRecords = true }

// Hides reports whether HideRecords applies to a place.
func (c *Call) Hides(p Place) bool {
	return c.hidesRecords && (p.Dir.Ino == c.Session.root.Ino || client.InSnapshot(p.Dir.Ino)) && ownrecords.InTree(p.Name)
}

// checkNoRecord refuses the removal of an adopted volume's record, if HideRecords applies.
func (c *Call) checkNoRecord(dir, ino wire.Ino) error {
	if !c.hidesRecords {
		return nil
	}
	f, err := c.Permissions(ino)
	if err != nil || !ownrecords.IsVolumeRecord(f) {
		return err
	}
	volumes, err := c.Lookup(Place{Dir: c.Root(), Name: ownrecords.Volumes})
	if volumes != nil && volumes.Ino == dir && c.Root().Ino == wire.RootIno {
		return syscall.EACCES
	}
	return err
}
