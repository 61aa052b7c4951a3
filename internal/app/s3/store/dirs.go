package store

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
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
	for i := 0; err == nil && i < len(missing); i++ {
		dir, err = b.makeDir(dir, missing[i])
	}
	return dir, err
}

func (b *Bucket) makeDir(parent *vfs.Node, name string) (*vfs.Node, error) {
	dir, err := b.mkdir(parent, name, 0o777)
	if err != nil {
		return nil, err
	}
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	if err != nil {
		return nil, err
	}
	err = setXattr(b, dir.Ino, objectXattr, record{Made: fingerprint(d)}, unix.XATTR_CREATE)
	if errors.Is(err, syscall.EEXIST) { // it has been uploaded as a key meanwhile
		return dir, nil
	}
	return dir, raced(err)
}

func (b *Bucket) mkdir(parent *vfs.Node, name string, mode uint32) (*vfs.Node, error) {
	if err := b.mayChange(parent); err != nil {
		return nil, err
	}
	e, err := b.c.Client.Mknod(b.c.K, parent.Ino, name, client.Make{Mode: syscall.S_IFDIR | mode, Umask: b.c.Umask})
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

// fingerprint changes when somebody gives a directory permissions or xattrs of its own.
func fingerprint(d client.Description) string {
	text := fmt.Appendf(nil, "%o %d %d", d.Mode, d.UID, d.GID)
	for _, kv := range d.Xattrs {
		if !strings.HasPrefix(kv.Key, objectXattr) {
			text = fmt.Appendf(text, " %q=%q", kv.Key, kv.Val)
		}
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// prune removes those of dirs that the gateway made and that are empty, the deepest first. In S3 a
// prefix ends with its last object.
func (b *Bucket) prune(dirs []string) {
	for gone := true; gone && len(dirs) > 0; dirs = dirs[:len(dirs)-1] {
		err := b.attempt(func(b *Bucket) (err error) {
			gone, err = b.pruneLast(dirs)
			return err
		})
		stays := errors.Is(err, syscall.ENOTEMPTY) || errors.Is(err, syscall.EBUSY) || errors.Is(err, syscall.EACCES) ||
			errors.Is(err, syscall.EPERM) || errors.Is(err, syscall.EROFS) || errors.Is(err, ErrParentIsFile)
		if err != nil && !stays {
			b.store.log.Warn().Err(err).Str("bucket", b.name).Strs("path", dirs).Msg("cannot remove an empty directory")
		}
	}
}

func (b *Bucket) pruneLast(dirs []string) (gone bool, _ error) {
	parent, dir, err := b.entry(dirs[:len(dirs)-1], dirs[len(dirs)-1])
	if dir == nil || !dir.IsDir() {
		return dir == nil && err == nil, err
	}
	if unused, err := b.unused(dir); !unused {
		return false, err
	}
	unlock, err := b.lockMarker(dir)
	if err != nil {
		return false, err
	}
	defer unlock()
	if unused, err := b.unused(dir); !unused {
		return false, err
	}
	if limit, _, err := b.c.Client.Quota(b.c.K, dir.Ino); err != nil || limit != (wire.QuotaAmount{}) {
		return false, err
	}
	err = b.rmdir(parent, dirs[len(dirs)-1], dir)
	return err == nil, err
}

func (b *Bucket) unused(dir *vfs.Node) (bool, error) {
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	if err != nil || d.Size > 0 {
		return false, err
	}
	r := recordOf(d)
	return !r.Marker && r.Made == fingerprint(d), nil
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
	return raced(b.c.Client.RemoveIf(b.c.K, client.ExpectedName{Dir: parent.Ino, Name: name, Ino: &dir.Ino}, true))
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
