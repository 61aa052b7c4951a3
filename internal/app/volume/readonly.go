package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// ReadOnlyDirs maps the live directories that are adopted read-only to the names of their volumes.
// Unlike a survey, it is complete or fails. The client must reach the root of the file system.
func ReadOnlyDirs(ctx context.Context, c *client.Client) (map[wire.Ino]string, error) {
	return adoptedDirs(ctx, c, true)
}

// AdoptedDirs is ReadOnlyDirs with the writable ones too.
func AdoptedDirs(ctx context.Context, c *client.Client) (map[wire.Ino]string, error) {
	return adoptedDirs(ctx, c, false)
}

// adoptedDirs goes by the owner of each record, and not by that of /volumes. So a user's link protects no
// directory, and a chown of /volumes exposes none.
func adoptedDirs(ctx context.Context, c *client.Client, onlyReadOnly bool) (map[wire.Ino]string, error) {
	const entriesAtOnce = 4096
	t := &tree{Client: c, ctx: ctx}
	defer t.close()
	dirs := map[wire.Ino]string{}
	top, err := t.lookup(wire.RootIno, volumesDir)
	if missing(err) || err == nil && !isDir(top.Attr.Mode) {
		return dirs, nil
	} else if err != nil {
		return nil, err
	}
	for cookie := uint64(0); ; {
		entries, next, err := t.readDir(top.Ino, cookie, entriesAtOnce)
		if err != nil || len(entries) == 0 {
			return dirs, err
		}
		for _, e := range entries {
			if !isLink(e.Mode) || CheckName(e.Name) != nil {
				continue
			}
			if err := t.addAdopted(dirs, top.Ino, e.Name, onlyReadOnly); err != nil && !errors.Is(err, ErrNotFound) {
				return nil, fmt.Errorf("%s: %w", Path(e.Name), err)
			}
		}
		cookie = next
	}
}

// addAdopted adds the adopted directory, which mounts keep after a rename, and the one that is at
// its path now, which the volume's keys reach.
func (t *tree) addAdopted(dirs map[wire.Ino]string, top wire.Ino, name string, onlyReadOnly bool) error {
	target, err := t.readRootsLink(top, name)
	if err != nil {
		return err
	}
	r, err := decodeRecord(target)
	if _, ofSnapshot := r.snapshot(); err != nil || ofSnapshot || onlyReadOnly && !r.readOnly {
		return err
	}
	dirs[r.dir] = name
	current, err := t.findDir(r.path)
	if errors.Is(err, ErrInvalid) {
		return nil
	} else if err != nil {
		return err
	}
	dirs[current] = name
	return nil
}

// readRootsLink returns ErrNotFound unless an entry of /volumes is a symbolic link of root's.
func (t *tree) readRootsLink(top wire.Ino, name string) (target string, _ error) {
	var f perm.File
	e, err := t.lookup(top, name)
	if err == nil {
		f, err = t.Permissions(t.caller(), e.Ino)
	}
	if err == nil && ownrecords.IsVolumeRecord(f) {
		target, err = t.Readlink(t.caller(), e.Ino)
	}
	if missing(err) || err == nil && target == "" {
		return "", ErrNotFound
	}
	return target, err
}
