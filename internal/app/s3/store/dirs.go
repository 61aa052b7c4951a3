package store

import (
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// descend returns the deepest of dirs that exists, which the user may search, and the names below it.
func (b *Bucket) descend(dirs []string) (dir *vfs.Node, missing []string, err error) {
	dir = b.c.Root()
	for ; ; dirs = dirs[1:] {
		if err := b.c.May(dir.Ino, vfs.Search); err != nil || len(dirs) == 0 {
			return dir, nil, err
		}
		at := vfs.Place{Dir: dir, Name: dirs[0]}
		next, err := b.c.Lookup(at)
		if next == nil {
			return dir, dirs, err
		}
		if next.IsLink() {
			next, err = b.c.ResolveAt(at)
		}
		switch {
		case leadsNowhere(err), err == nil && !next.IsDir():
			return nil, nil, ErrParentIsFile
		case err != nil:
			return nil, nil, err
		}
		dir = next
	}
}

// makeDirs returns the last of dirs, and makes those that are missing.
func (b *Bucket) makeDirs(dirs []string) (*vfs.Node, error) {
	dir, missing, err := b.descend(dirs)
	if err != nil {
		return nil, err
	}
	for _, name := range missing {
		if dir, err = b.mkdir(dir, name, 0o777); err != nil {
			return nil, err
		}
		b.made[dir.Ino] = true
	}
	return dir, nil
}

func (b *Bucket) mkdir(parent *vfs.Node, name string, mode uint32) (*vfs.Node, error) {
	if err := b.mayChange(parent); err != nil {
		return nil, err
	}
	var e client.Entry
	err := b.store.dirs.change(parent.Ino, name, func() (err error) {
		e, err = b.c.Client.Mknod(b.c.K, parent.Ino, name, client.Make{Mode: syscall.S_IFDIR | mode, Umask: b.umask})
		return err
	})
	b.c.Hold(e)
	if errors.Is(err, syscall.EEXIST) {
		return nil, errRaced
	}
	if err != nil {
		return nil, raced(err)
	}
	dir, err := b.c.Existing(vfs.Place{Dir: parent, Name: name})
	if err == nil && dir.Ino != e.Ino {
		return nil, errRaced
	}
	return dir, raced(err)
}

// entry looks a name up without following it. n is nil if nothing is there.
func (b *Bucket) entry(dirs []string, name string) (dir, n *vfs.Node, err error) {
	dir, missing, err := b.descend(dirs)
	if err != nil || len(missing) > 0 {
		return nil, nil, err
	}
	n, err = b.c.Lookup(vfs.Place{Dir: dir, Name: name})
	return dir, n, err
}

func (b *Bucket) rmdir(parent *vfs.Node, name string, dir *vfs.Node) error {
	if err := b.writable(parent); err != nil {
		return err
	}
	if err := b.c.MayRemove(parent.Ino, dir.Ino); err != nil {
		return err
	}
	if err := b.checkNoSettings(name, dir.Ino); err != nil {
		return err
	}
	return raced(b.remove(client.ExpectedName{Dir: parent.Ino, Name: name, Ino: &dir.Ino}, true))
}

func (b *Bucket) remove(name client.ExpectedName, isDir bool) error {
	return b.store.dirs.change(name.Dir, name.Name, func() error { return b.c.Client.RemoveIf(b.c.K, name, isDir) })
}

// lockMarker orders the changes of whether a directory is a key. Without it, prune could remove one
// that has just been uploaded.
func (b *Bucket) lockMarker(dir *vfs.Node) (unlock func(), _ error) {
	if err := b.writable(dir); err != nil {
		return nil, err
	}
	l, err := b.openLocker(dir.Ino, syscall.O_RDONLY)
	if err != nil {
		return nil, err
	}
	locked, err := l.lockWithin(0, 0, 20*time.Millisecond)
	if !locked {
		l.close()
		if err == nil {
			err = errRaced
		}
		return nil, err
	}
	return l.close, nil
}
