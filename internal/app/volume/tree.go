package volume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// tree is the file system as one goroutine uses it. What it looks up stays cached until close.
type tree struct {
	*client.Client
	mons *monc.Client
	ctx  context.Context
	held []wire.Ino
}

func (t *tree) close() {
	for _, ino := range t.held {
		t.Forget(ino, 1)
	}
}

func (t *tree) caller() *client.Caller { return &client.Caller{Op: "volume", Cancel: t.ctx.Done()} }

func missing(err error) bool { return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) }

func isDir(mode uint32) bool { return mode&syscall.S_IFMT == syscall.S_IFDIR }

// lookup follows no symbolic links.
func (t *tree) lookup(dir wire.Ino, names ...string) (e client.Entry, err error) {
	for _, name := range names {
		if e, err = t.Lookup(t.caller(), dir, name); err != nil {
			return client.Entry{}, err
		}
		dir, t.held = e.Ino, append(t.held, e.Ino)
	}
	return e, nil
}

// mkdir returns a directory, which it creates if there is none.
func (t *tree) mkdir(dir wire.Ino, name string, mode uint32) (client.Entry, error) {
	e, err := t.lookup(dir, name)
	if missing(err) {
		if e, err = t.Mknod(t.caller(), dir, name, client.Make{Mode: syscall.S_IFDIR | mode}); err == nil {
			t.held = append(t.held, e.Ino)
		} else if errors.Is(err, syscall.EEXIST) {
			e, err = t.lookup(dir, name)
		}
	}
	if err == nil && !isDir(e.Attr.Mode) {
		return e, fmt.Errorf("%q %w, and is not a directory", name, ErrExists)
	}
	return e, err
}

func (t *tree) setOwner(ino wire.Ino, attr wire.SetAttr) error {
	_, err := t.Setattr(t.caller(), ino, client.SetAttr{Set: wire.SetMode | wire.SetUID | wire.SetGID, Attr: attr})
	return err
}

// clearFlags undoes chattr +i and +a.
func (t *tree) clearFlags(ino wire.Ino) error {
	f, err := t.Open(t.caller(), ino, syscall.O_RDONLY, false)
	if err != nil {
		return err
	}
	defer t.Release(f)
	return t.SetInodeFlags(t.caller(), f, 0)
}

// lock takes a file lock on a directory, or fails with EAGAIN.
func (t *tree) lock(dir wire.Ino) (unlock func(), _ error) {
	f, err := t.Open(t.caller(), dir, syscall.O_RDONLY|syscall.O_DIRECTORY, false)
	if err != nil {
		return nil, err
	}
	l := wire.FileLock{Type: wire.LockWrite, Flock: true, Owner: rand.Uint64(), End: math.MaxInt64}
	if err := t.Setlk(t.caller(), f, l); err != nil {
		t.Release(f)
		return nil, err
	}
	return func() {
		t.UnlockOwner(f, l.Owner, l.Flock)
		t.Release(f)
	}, nil
}

// readDir returns up to limit entries after cookie, and the cookie of the last one.
func (t *tree) readDir(dir wire.Ino, cookie uint64, limit int) (entries []client.DirEntry, next uint64, err error) {
	f, err := t.Open(t.caller(), dir, syscall.O_RDONLY|syscall.O_DIRECTORY, false)
	if err != nil {
		return nil, 0, err
	}
	defer t.Release(f)
	for next = cookie; ; cookie = next {
		err := t.Readdir(t.caller(), f, cookie, func(e *client.DirEntry) bool {
			next = e.Cookie
			if e.Name != "." && e.Name != ".." {
				entries = append(entries, *e)
			}
			return len(entries) < limit
		})
		if err != nil || next == cookie || len(entries) == limit {
			return entries, next, err
		}
	}
}
