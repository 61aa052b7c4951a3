package volume

import (
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/client"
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
			if err := t.addAdopted(dirs, e.Name, onlyReadOnly); err != nil && !errors.Is(err, ErrNotFound) {
				return nil, fmt.Errorf("%s: %w", Path(e.Name), err)
			}
		}
		cookie = next
	}
}

// addAdopted adds the adopted directory, which mounts keep after a rename, and the one that is at
// its path now, which the volume's keys reach.
func (t *tree) addAdopted(dirs map[wire.Ino]string, name string, onlyReadOnly bool) error {
	r, err := t.readRecord(name)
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
