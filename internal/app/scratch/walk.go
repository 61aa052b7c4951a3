package scratch

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const entriesAtOnce = 1024

// directory keeps a reference of the client while it is listed or anything below it is pending.
type directory struct {
	parent *directory // nil at the top, whose name is the whole path
	name   string
	ino    wire.Ino
	users  atomic.Int64
}

func newDirectory(parent *directory, name string, ino wire.Ino) *directory {
	if parent != nil {
		parent.use()
	}
	return (&directory{parent: parent, name: name, ino: ino}).use()
}

func (d *directory) use() *directory {
	d.users.Add(1)
	return d
}

func (d *directory) release(c *client.Client) {
	for ; d.users.Add(-1) == 0 && d.parent != nil; d = d.parent {
		c.Forget(d.ino, 1)
	}
}

func (d *directory) pathOf(name string) string {
	names := []string{name}
	for ; d != nil; d = d.parent {
		names = append(names, strings.TrimRight(d.name, "/"))
	}
	slices.Reverse(names)
	return strings.Join(names, "/")
}

// inPlace reports whether d is still where it was listed. Its owner may have moved it out of the tree
// to save it. The cache usually answers.
func (d *directory) inPlace(c *vfs.Call) (bool, error) {
	for ; d.parent != nil; d = d.parent {
		e, err := c.Client.Lookup(c.K, d.parent.ino, d.name)
		if gone(err) {
			return false, nil
		}
		if c.Hold(e); err != nil || e.Ino != d.ino {
			return false, err
		}
	}
	return true, nil
}

func gone(err error) bool { return errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) }

// list queues the files of dir, and releases it.
func (p *Purge) list(ctx context.Context, dir *directory) {
	defer dir.release(p.session.Client)
	p.dirs.Add(1)
	err := p.session.Do("purge", func(c *vfs.Call) error {
		c.K.Cancel = ctx.Done()
		if err := c.May(dir.ino, perm.Read|vfs.Search); err != nil {
			return err
		}
		handle, err := c.Client.Open(c.K, dir.ino, syscall.O_RDONLY, false)
		if err != nil {
			return err
		}
		defer c.Client.Release(handle)
		for cookie := uint64(0); ; {
			entries, err := c.ReadDir(handle, &cookie, entriesAtOnce)
			if err != nil || len(entries) == 0 {
				return err
			}
			for _, e := range entries {
				if ctx.Err() != nil {
					return nil
				}
				p.visit(ctx, c, dir, e)
			}
		}
	})
	if err != nil && !gone(err) && ctx.Err() == nil {
		p.fail(dir.pathOf(""), err)
	}
}

// visit leaves FIFOs, sockets and devices alone: the kernel opens them without telling its mount.
func (p *Purge) visit(ctx context.Context, c *vfs.Call, dir *directory, entry client.DirEntry) {
	switch entry.Mode & syscall.S_IFMT {
	case syscall.S_IFREG, syscall.S_IFLNK:
		p.queue <- &candidate{dir: dir.use(), Removal: client.Removal{Dir: dir.ino, Name: entry.Name}}
	case syscall.S_IFDIR:
		switch e, err := c.Client.Lookup(c.K, dir.ino, entry.Name); {
		case gone(err), err != nil && ctx.Err() != nil:
		case err != nil:
			p.fail(dir.pathOf(entry.Name), err)
		case e.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR: // replaced since
			c.Client.Forget(e.Ino, 1)
		default:
			below := newDirectory(dir, entry.Name, e.Ino)
			if !p.listers.TryGo(func() error { p.list(ctx, below); return nil }) {
				p.list(ctx, below)
			}
		}
	}
}
