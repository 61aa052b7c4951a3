package store

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// A key that ends in a slash is a directory with a marker in its record.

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
		b.prune(k.dirs)
		return Object{}, err
	}
	return o, b.sync()
}

func (b *Bucket) mark(dir *vfs.Node, k key, meta Meta, tags map[string]string, cond Condition) (Object, error) {
	if err := b.mayAmend(dir); err != nil {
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
	if _, err := b.evaluate(cond, k, dir); err != nil {
		return Object{}, err
	}
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	if err != nil {
		return Object{}, err
	}
	r := record{Meta: meta, Marker: true, Made: recordOf(d).Made}
	if err := setXattr(b, dir.Ino, objectXattr, r, 0); err != nil {
		return Object{}, err
	}
	return objectOf(k.text, d, r), b.setTags(dir.Ino, tags)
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
	if d.Size == 0 {
		if err := b.rmdir(parent, k.dirs[last], dir); !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
		return errRaced
	}
	r := recordOf(d)
	if !r.Marker {
		return nil
	}
	if err := b.mayAmend(dir); err != nil {
		return err
	}
	if err := setXattr(b, dir.Ino, objectXattr, record{Made: r.Made}, 0); err != nil {
		return err
	}
	return b.setTags(dir.Ino, nil)
}
