// Package snapclone makes a writable tree that shares its data with a snapshot. It is a client of the
// cluster, and goes by the rights of its key.
package snapclone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// jobs is how many entries are in progress. Each file waits for three commits, which many can share.
const jobs = 512

// Totals counts what a clone has made.
type Totals struct {
	Dirs        uint64 `json:"directories"`
	Files       uint64 `json:"files"` // names of anything else
	SharedBytes uint64 `json:"shared_bytes"`
	CopiedBytes uint64 `json:"copied_bytes"` // of files that are inline or cannot share their data
}

type cloner struct {
	*client.Client
	ctx   context.Context
	fail  context.CancelCauseFunc
	tasks chan func()
	dirs  atomic.Int32 // that occupy a worker

	mu     sync.Mutex
	totals Totals
	links  map[wire.Ino]*linked // until all names of the file were met
}

type linked struct {
	made chan struct{}
	ino  wire.Ino // with a reference; 0 if it could not be made
	left uint32
}

// Tree fills the empty directory to like the directory from, which is in a snapshot, and makes that durable.
func Tree(ctx context.Context, c *client.Client, from, to wire.Ino) (Totals, error) {
	x := &cloner{Client: c, tasks: make(chan func()), links: map[wire.Ino]*linked{}}
	x.ctx, x.fail = context.WithCancelCause(ctx)
	defer x.fail(nil)
	defer close(x.tasks)
	for range jobs { // lasting goroutines need not grow a stack for each file
		go func() {
			for task := range x.tasks {
				task()
			}
		}()
	}
	if err := x.root(from, to); err != nil {
		x.fail(err)
	}
	for _, l := range x.links {
		c.Forget(l.ino, 1)
	}
	return x.totals, cmp.Or(context.Cause(x.ctx), c.Sync(ctx))
}

// as returns a caller that owns a, so that a create needs no chown.
func (x *cloner) as(a *client.Attr) *client.Caller {
	return &client.Caller{UID: a.UID, GID: a.GID, Cancel: x.ctx.Done(), SkipBlocks: true}
}

func (x *cloner) admin() *client.Caller { return x.as(&client.Attr{}) }

func (x *cloner) count(n *uint64, by uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	*n += by
}

// root first removes what new entries would inherit.
func (x *cloner) root(from, to wire.Ino) error {
	a, err := x.Getattr(x.admin(), from)
	if err != nil {
		return err
	}
	for _, acl := range [...]string{xattr.DefaultACL, xattr.AccessACL} {
		if err := x.Removexattr(x.admin(), to, acl); err != nil && !errors.Is(err, syscall.ENODATA) {
			return err
		}
	}
	owner := client.SetAttr{Set: wire.SetMode | wire.SetUID | wire.SetGID, Attr: wire.SetAttr{Mode: 0o700, UID: a.UID, GID: a.GID}}
	if _, err := x.Setattr(x.admin(), to, owner); err != nil {
		return err
	}
	if err := x.NoteClone(x.admin(), from, to); err != nil {
		return err
	}
	return x.dir(&a, to, ".")
}

func (x *cloner) dir(a *client.Attr, to wire.Ino, at string) error {
	f, err := x.Open(x.admin(), a.Ino, syscall.O_RDONLY, false)
	if err != nil {
		return err
	}
	defer x.Release(f)
	var entries sync.WaitGroup
	for cookie, more := uint64(2), true; more && err == nil && x.ctx.Err() == nil; {
		more = false
		err = x.Readdir(x.admin(), f, cookie, func(e *client.DirEntry) bool {
			name := e.Name
			cookie, more = e.Cookie, true
			x.start(&entries, e.Mode == syscall.S_IFDIR, func() {
				if err := x.entry(a.Ino, to, path.Join(at, name)); err != nil {
					x.fail(fmt.Errorf("%q: %w", path.Join(at, name), err))
				}
			})
			return x.ctx.Err() == nil
		})
	}
	entries.Wait()
	x.count(&x.totals.Dirs, 1)
	return cmp.Or(err, x.finish(a, to, wire.SetMode|wire.SetAtime|wire.SetMtime))
}

// start gives an entry to a worker. Directories get only a few, so that their files find some.
func (x *cloner) start(group *sync.WaitGroup, isDir bool, work func()) {
	if isDir && x.dirs.Add(1) > jobs/8 {
		x.dirs.Add(-1)
		work()
		return
	}
	group.Add(1)
	x.tasks <- func() {
		defer group.Done()
		if work(); isDir {
			x.dirs.Add(-1)
		}
	}
}

func (x *cloner) entry(from, to wire.Ino, at string) error {
	name := path.Base(at)
	e, err := x.Lookup(x.admin(), from, name)
	if err != nil {
		return err
	}
	defer x.Forget(e.Ino, 1)
	a, kind := &e.Attr, e.Attr.Mode&syscall.S_IFMT
	if kind != syscall.S_IFDIR {
		x.count(&x.totals.Files, 1)
		return x.withLinks(a, to, name)
	}
	if name == wire.SnapDirName { // a real one, which can be renamed but not made
		name = fmt.Sprintf(".snap.%x", e.Ino)
	}
	made, err := x.Mknod(x.as(a), to, name, client.Make{Mode: kind | 0o700})
	if err != nil {
		return err
	}
	defer x.Forget(made.Ino, 1)
	if name != path.Base(at) {
		err = x.Rename(x.admin(), to, name, to, path.Base(at), 0)
	}
	return cmp.Or(err, x.dir(a, made.Ino, at))
}

// withLinks makes a file at the first of its names, and links the others.
func (x *cloner) withLinks(a *client.Attr, dir wire.Ino, name string) (err error) {
	x.mu.Lock()
	l, met := x.links[a.Ino]
	if !met {
		l = &linked{made: make(chan struct{}), left: a.Nlink}
		x.links[a.Ino] = l
	}
	if x.mu.Unlock(); !met {
		l.ino, err = x.file(a, dir, name)
		close(l.made)
	} else if <-l.made; l.ino != 0 {
		if _, err = x.Link(x.admin(), l.ino, dir, name); err == nil {
			x.Forget(l.ino, 1)
		}
	}
	x.mu.Lock()
	l.left--
	last := l.left == 0
	if last {
		delete(x.links, a.Ino)
	}
	if x.mu.Unlock(); last {
		x.Forget(l.ino, 1)
	}
	return err
}

// file returns the new inode with a reference, or 0.
func (x *cloner) file(a *client.Attr, dir wire.Ino, name string) (_ wire.Ino, err error) {
	mk, set, regular := client.Make{Mode: a.Mode, Rdev: a.Rdev}, wire.SetAtime|wire.SetMtime, a.Mode&syscall.S_IFMT == syscall.S_IFREG
	if a.Mode&syscall.S_IFMT == syscall.S_IFLNK {
		if mk.Target, err = x.Readlink(x.admin(), a.Ino); err != nil {
			return 0, err
		}
	} else if a.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0 {
		set |= wire.SetMode
	}
	var made client.Entry
	var out *client.File
	switch {
	case regular && a.Size > 0 && a.Size <= wire.MaxInlineBytes: // it may be inline again
		made, out, err = x.Create(x.as(a), dir, name, a.Mode, 0, syscall.O_WRONLY|syscall.O_EXCL)
	default:
		if made, err = x.Mknod(x.as(a), dir, name, mk); err != nil || !regular || a.Size == 0 {
			break
		}
		var shared bool
		if shared, err = x.Clone(x.admin(), a.Ino, made.Ino); shared {
			set &= wire.SetMode
			x.count(&x.totals.SharedBytes, a.Size)
		} else if err == nil {
			out, err = x.Open(x.admin(), made.Ino, syscall.O_WRONLY, false)
		}
	}
	if err == nil && out != nil {
		err = x.copyData(a, out)
	}
	if err != nil {
		return made.Ino, err
	}
	return made.Ino, x.finish(a, made.Ino, set)
}

func (x *cloner) copyData(a *client.Attr, out *client.File) error {
	defer x.Release(out)
	in, err := x.Open(x.admin(), a.Ino, syscall.O_RDONLY, false)
	if err != nil {
		return err
	}
	defer x.Release(in)
	for off, n := uint64(0), uint64(0); off < a.Size && err == nil; off += n {
		n, err = x.CopyRange(x.admin(), in, off, out, off, a.Size-off)
		x.count(&x.totals.CopiedBytes, n)
	}
	return err
}

// finish gives an inode its xattrs, and the attributes in set.
func (x *cloner) finish(a *client.Attr, ino wire.Ino, set wire.SetMask) error {
	names, err := x.Listxattr(x.admin(), a.Ino)
	for name := range strings.FieldsFuncSeq(string(names), func(r rune) bool { return r == 0 }) {
		value, err := x.Getxattr(x.admin(), a.Ino, name)
		if err == nil {
			err = x.Setxattr(x.admin(), ino, name, value, 0)
		}
		if err != nil {
			return fmt.Errorf("xattr %q: %w", name, err)
		}
	}
	if err == nil && set != 0 {
		_, err = x.Setattr(x.admin(), ino, client.SetAttr{Set: set, Attr: wire.SetAttr{Mode: a.Mode & 0o7777, Atime: a.Atime, Mtime: a.Mtime}})
	}
	return err
}
