package store

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// A key that ends in a slash is a directory that is empty, or has a marker in its record.

func (b *Bucket) putMarker(k key, meta Meta, tags map[string]string, cond Condition) (o Object, err error) {
	err = b.attempt(func(b *Bucket) error {
		_, missing, err := b.descend(k.dirs)
		if err == nil && len(missing) > 0 && cond != nil {
			err = cond(nil)
		}
		if err != nil {
			return err
		}
		dir, err := b.makeDirs(k.dirs)
		if err == nil {
			o, err = b.mark(dir, k, meta, tags, cond)
		}
		return err
	})
	if err != nil {
		b.unmake(k.dirs)
		return Object{}, err
	}
	return o, b.sync()
}

func (b *Bucket) mark(dir *vfs.Node, k key, meta Meta, tags map[string]string, cond Condition) (Object, error) {
	err := b.mayAmend(dir)
	if errors.Is(err, fs.ErrPermission) && len(meta.User)+len(tags) == 0 {
		return b.acceptDir(dir, k, cond)
	}
	if err != nil {
		return Object{}, err
	}
	unlock, err := b.lockMarker(dir)
	if err != nil {
		return Object{}, err
	}
	defer unlock()
	if now, missing, err := b.descend(k.dirs); err != nil {
		return Object{}, err
	} else if len(missing) > 0 || now.Ino != dir.Ino {
		return Object{}, errRaced
	}
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	if err != nil {
		return Object{}, err
	}
	if !b.made[dir.Ino] || recordOf(d).Marker { // otherwise cond has passed before the mkdir
		if _, err := b.evaluate(cond, k, dir); err != nil {
			return Object{}, err
		}
	}
	if err := b.stillWanted(); err != nil {
		return Object{}, err
	}
	r := record{Meta: meta, Marker: true}
	if err := setXattr(b, dir.Ino, objectXattr, r, 0); err != nil {
		return Object{}, err
	}
	return objectOf(k.text, d, r), b.setTags(dir.Ino, tags)
}

// acceptDir succeeds like mkdir -p, for a directory that exists and that the user may not mark.
func (b *Bucket) acceptDir(dir *vfs.Node, k key, cond Condition) (Object, error) {
	if _, err := b.evaluate(cond, k, dir); err != nil {
		return Object{}, err
	}
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	return objectOf(k.text, d, record{}), err
}

// deleteMarker removes the directory if it is empty. Otherwise it only ceases to be a key.
func (b *Bucket) deleteMarker(k key, cond Condition) error {
	last := len(k.dirs) - 1
	parent, dir, err := b.entry(k.dirs[:last], k.dirs[last])
	if dir == nil || !dir.IsDir() {
		return absent(err, cond)
	}
	unlock, err := b.lockMarker(dir)
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := b.evaluate(cond, k, dir); err != nil {
		return err
	}
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	if err != nil {
		return err
	}
	if err := b.stillWanted(); err != nil {
		return err
	}
	if d.Size == 0 {
		if err := b.rmdir(parent, k.dirs[last], dir); !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
		return b.whyNotEmpty(dir, d)
	}
	if !recordOf(d).Marker {
		return nil
	}
	if err := b.mayAmend(dir); err != nil {
		return err
	}
	if err := setXattr(b, dir.Ino, objectXattr, record{}, 0); err != nil {
		return err
	}
	return b.setTags(dir.Ino, nil)
}

// whyNotEmpty explains the ENOTEMPTY of a directory that had no entries before.
func (b *Bucket) whyNotEmpty(dir *vfs.Node, before client.Description) error {
	if now, err := b.c.Client.Describe(b.c.K, dir.Ino); err != nil || versionOf(now) != versionOf(before) {
		return cmp.Or(err, errRaced)
	}
	return fmt.Errorf("%w: it has snapshots", ErrDirStays)
}
