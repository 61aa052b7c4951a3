package scratch

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

var errOwnRecords = fmt.Errorf("%w, which a purge never deletes", ownrecords.ErrReserved)

// records recognizes Capstan's own records. The zero value recognizes none.
type records struct {
	session *vfs.Session
	volumes wire.Ino // 0 if there is none, or the key does not reach it
}

// findRecords refuses a purge that begins among the records.
func findRecords(c *vfs.Call, top wire.Ino) (records, error) {
	r := records{session: c.Session}
	if ownrecords.InTree(c.RootPath) {
		return r, errOwnRecords
	}
	root := c.Root().Ino
	if keyPath := components(c.RootPath); len(keyPath) == 1 && keyPath[0] == ownrecords.Volumes {
		r.volumes = root
	}
	if root == wire.RootIno {
		volumes, _, err := permissionsOf(c, root, ownrecords.Volumes)
		if err != nil && !inowalk.Gone(err) {
			return r, fmt.Errorf("look for /%s: %w", ownrecords.Volumes, err)
		}
		r.volumes = volumes
	}
	for dir := top; dir != root && dir != wire.RootIno; { // the key reaches no higher
		parent, err := parentOf(c, dir)
		if err != nil {
			return r, err
		}
		if err := refuseTree(c, parent, dir); err != nil {
			return r, err
		}
		dir = parent
	}
	return r, nil
}

// refuseTree fails if dir is a tree of records.
func refuseTree(c *vfs.Call, parent, dir wire.Ino) error {
	for _, name := range ownrecords.Trees() {
		switch ino, f, err := permissionsOf(c, parent, name); {
		case inowalk.Gone(err):
		case err != nil:
			return fmt.Errorf("look for %s: %w", name, err)
		case ino == dir && ownrecords.IsTree(parent == wire.RootIno, name, f):
			return errOwnRecords
		}
	}
	return nil
}

// includes reports whether an entry is a record, or a tree of records. The directory of a volume is entered.
func (r records) includes(ctx context.Context, dir wire.Ino, name string, isDir bool) (isRecord bool, _ error) {
	mayBeTree := isDir && ownrecords.InTree(name)
	mayBeVolume := !isDir && dir == r.volumes
	if r.session == nil || !mayBeTree && !mayBeVolume {
		return false, nil
	}
	err := r.session.Do("walk", func(c *vfs.Call) error {
		c.K.Cancel = ctx.Done()
		_, f, err := permissionsOf(c, dir, name)
		isRecord = ownrecords.IsTree(dir == wire.RootIno, name, f) || mayBeVolume && ownrecords.IsVolumeRecord(f)
		return err
	})
	return isRecord, err
}

func permissionsOf(c *vfs.Call, dir wire.Ino, name string) (wire.Ino, perm.File, error) {
	e, err := c.Client.Lookup(c.K, dir, name)
	if err != nil {
		return 0, perm.File{}, err
	}
	c.Hold(e)
	f, err := c.Permissions(e.Ino)
	return e.Ino, f, err
}
