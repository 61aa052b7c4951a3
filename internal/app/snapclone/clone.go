// Package snapclone makes a writable tree that shares its data with a snapshot. It is a client of the
// cluster, and goes by the rights of its key.
package snapclone

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/base/treewalk"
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

	// LeftOut counts the quotas, layouts and flags that the key may not set.
	LeftOut        uint64 `json:"left_out,omitempty"`
	WhyLeftOut     string `json:"why_left_out,omitempty"`    // for one of them
	SettingsHidden bool   `json:"settings_hidden,omitempty"` // see extras.ErrNotShown
}

type cloner struct {
	*client.Client
	ctx  context.Context
	fail context.CancelCauseFunc
	pool string // empty: each file stays in its own

	mu     sync.Mutex
	totals Totals
	links  map[wire.Ino]*linked // until all names of the file were met
	quotas []pendingQuota
}

// madeDir is the clone of a directory that the walk is in. It holds a reference, except at the root.
type madeDir struct {
	ino    wire.Ino
	attr   client.Attr // of the source
	layout string      // of new files in the source
}

type dir = inowalk.Dir[madeDir]

type linked struct {
	made  chan struct{}
	ino   wire.Ino // with a reference; 0 if it could not be made
	left  uint32
	flags wire.InodeFlags
}

// Tree fills the empty directory to like the directory from, which is in a snapshot, and makes that durable.
// to keeps the limits and the layout that it has, and gets no flags, so that it can still be renamed.
func Tree(ctx context.Context, c *client.Client, from, to wire.Ino) (Totals, error) {
	return TreeInPool(ctx, c, from, to, "")
}

// TreeInPool is Tree for a target whose layout names a pool. It copies the files of other pools into
// that, and leaves out the layouts that name others.
func TreeInPool(ctx context.Context, c *client.Client, from, to wire.Ino, pool string) (Totals, error) {
	x := &cloner{Client: c, pool: pool, links: map[wire.Ino]*linked{}}
	x.ctx, x.fail = context.WithCancelCause(ctx)
	defer x.fail(nil)
	walk := inowalk.Walk[madeDir]{Client: c, Caller: x.admin, Jobs: jobs, Visit: x.visit, Leave: x.leave,
		OnError: func(d *dir, name string, err error) { x.fail(fmt.Errorf("%q: %w", cmp.Or(d.Path(name), "."), err)) }}
	if root, err := x.root(from, to); err != nil {
		x.fail(err)
	} else {
		walk.Run(x.ctx, from, root)
	}
	for _, l := range x.links {
		if err := x.endLinks(l); err != nil {
			x.fail(err)
		}
	}
	if err := x.setQuotas(); err != nil {
		x.fail(err)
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
func (x *cloner) root(from, to wire.Ino) (root madeDir, err error) {
	root.ino = to
	if root.attr, err = x.Getattr(x.admin(), from); err != nil {
		return root, err
	}
	for _, acl := range [...]string{xattr.DefaultACL, xattr.AccessACL} {
		if err := x.Removexattr(x.admin(), to, acl); err != nil && !errors.Is(err, syscall.ENODATA) {
			return root, err
		}
	}
	owner := client.SetAttr{Set: wire.SetMode | wire.SetUID | wire.SetGID,
		Attr: wire.SetAttr{Mode: 0o700, UID: root.attr.UID, GID: root.attr.GID}}
	if _, err := x.Setattr(x.admin(), to, owner); err != nil {
		return root, err
	}
	if err := x.NoteClone(x.admin(), from, to); err != nil {
		return root, err
	}
	root.layout, err = x.copyDirSettings(from, to, true)
	return root, err
}

func (x *cloner) visit(d *dir, entry treewalk.Entry) (*dir, error) {
	e, err := x.Lookup(x.admin(), d.Ino, entry.Name)
	if err != nil {
		return nil, err
	}
	if e.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		defer x.Forget(e.Ino, 1)
		x.count(&x.totals.Files, 1)
		return nil, x.withLinks(&e.Attr, &d.State, entry.Name)
	}
	name, to := entry.Name, d.State.ino
	if name == wire.SnapDirName { // a real one, which can be renamed but not made
		name = fmt.Sprintf(".snap.%x", e.Ino)
	}
	made, err := x.Mknod(x.as(&e.Attr), to, name, client.Make{Mode: syscall.S_IFDIR | 0o700})
	if err != nil {
		x.Forget(e.Ino, 1)
		return nil, err
	}
	sub := d.Enter(entry.Name, e.Ino, madeDir{ino: made.Ino, attr: e.Attr})
	if name != entry.Name {
		err = x.Rename(x.admin(), to, name, to, entry.Name, 0)
	}
	if err == nil {
		sub.State.layout, err = x.copyDirSettings(e.Ino, made.Ino, false)
	}
	return sub, err
}

func (x *cloner) leave(d *dir, complete bool) error {
	if d.Parent != nil {
		defer x.Forget(d.Ino, 1)
		defer x.Forget(d.State.ino, 1)
	}
	if !complete {
		return nil
	}
	x.count(&x.totals.Dirs, 1)
	if err := x.finish(&d.State.attr, d.State.ino, wire.SetMode|wire.SetAtime|wire.SetMtime); err != nil || d.Parent == nil {
		return err
	}
	flags, err := x.FlagsOf(x.admin(), d.Ino)
	if err != nil {
		return err
	}
	return x.setFlags(d.State.ino, flags)
}

// withLinks makes a file at the first of its names, and links the others.
func (x *cloner) withLinks(a *client.Attr, in *madeDir, name string) error {
	flags, err := x.FlagsOf(x.admin(), a.Ino)
	if err != nil {
		return err
	}
	x.mu.Lock()
	l, met := x.links[a.Ino]
	if !met {
		l = &linked{made: make(chan struct{}), left: a.Nlink, flags: flags}
		x.links[a.Ino] = l
	}
	x.mu.Unlock()
	if !met {
		l.ino, err = x.file(a, in, name)
		close(l.made)
	} else {
		<-l.made
		if l.ino != 0 {
			if _, err = x.Link(x.admin(), l.ino, in.ino, name); err == nil {
				x.Forget(l.ino, 1)
			}
		}
	}
	x.mu.Lock()
	l.left--
	last := l.left == 0
	if last {
		delete(x.links, a.Ino)
	}
	x.mu.Unlock()
	if last {
		err = cmp.Or(err, x.endLinks(l))
	}
	return err
}

// endLinks follows the last name of a file, because its flags refuse further ones.
func (x *cloner) endLinks(l *linked) error {
	if l.ino == 0 {
		return nil
	}
	defer x.Forget(l.ino, 1)
	return x.setFlags(l.ino, l.flags)
}

// file returns the new inode with a reference, or 0.
func (x *cloner) file(a *client.Attr, in *madeDir, name string) (_ wire.Ino, err error) {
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
	var shared bool
	switch {
	case regular && a.Size > 0 && a.Size <= wire.MaxInlineBytes: // it may be inline again
		made, out, err = x.Create(x.as(a), in.ino, name, a.Mode, 0, syscall.O_WRONLY|syscall.O_EXCL)
	default:
		if made, err = x.Mknod(x.as(a), in.ino, name, mk); err != nil || !regular || a.Size == 0 {
			break
		}
		if shared, err = x.share(a.Ino, made.Ino); shared {
			set &= wire.SetMode
			x.count(&x.totals.SharedBytes, a.Size)
		} else if err == nil {
			out, err = x.Open(x.admin(), made.Ino, syscall.O_WRONLY, false)
		}
	}
	if out != nil {
		defer x.Release(out)
	}
	if err == nil && regular && !shared {
		err = x.copyFileLayout(a.Ino, made.Ino, in.layout)
	}
	if err == nil && out != nil {
		err = x.copyData(a, out)
	}
	if err != nil {
		return made.Ino, err
	}
	return made.Ino, x.finish(a, made.Ino, set)
}

// share reports false for a file that must be copied.
func (x *cloner) share(from, to wire.Ino) (bool, error) {
	if x.pool != "" {
		layout, _, err := inode{x, from}.GetXattr(wire.FileLayoutXattr)
		if err != nil || !x.inPool(layout) {
			return false, err
		}
	}
	return x.Clone(x.admin(), from, to)
}

func (x *cloner) copyData(a *client.Attr, out *client.File) error {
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
