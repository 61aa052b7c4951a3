package client

import (
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/wire"
)

// Watch sends the changes of an inode and of its entries to q. It checks no permission.
func (c *Client) Watch(ino wire.Ino, q *changes.Queue) {
	if InSnapshot(ino) {
		q.Push(changes.Event{Watched: ino, Errno: uint32(syscall.EROFS)})
		return
	}
	c.env.Exclusively(func(*op.Op) { c.watches.Add(ino, q) })
}

// Unwatch ends that.
func (c *Client) Unwatch(ino wire.Ino, q *changes.Queue) {
	c.env.Exclusively(func(*op.Op) { c.watches.Remove(ino, q) })
}

// WatchOpen is Watch for a directory that the kernel has opened only to watch it. That handle then keeps no
// cap, which would keep writers from getting a delegation. stop must precede Release.
func (c *Client) WatchOpen(f *File, q *changes.Queue) (stop func()) {
	c.Watch(f.Ino(), q)
	if f.snap != nil {
		return func() {}
	}
	defer c.on(nil, f).End()
	f.h.Inode.Unref()
	return func() {
		c.Unwatch(f.Ino(), q)
		defer c.on(nil, f).End()
		f.h.Inode.Ref()
	}
}

// Survey returns the state of a cached inode, followed by that of its entries. It ends at limit items.
func (c *Client) Survey(k *Caller, ino wire.Ino, limit int) ([]changes.Entry, error) {
	self, err := named(c, k, ino, func(o *op.Op, in *inode.Inode) (changes.Entry, error) { return c.surveyed(o, in, "") })
	if err != nil || self.Attr.Mode&syscall.S_IFMT != syscall.S_IFDIR {
		return []changes.Entry{self}, err
	}
	dir, err := c.Open(k, ino, 0, false)
	if err != nil {
		return nil, err
	}
	defer c.Release(dir)
	list := []changes.Entry{self}
	for cookie := uint64(0); len(list) < limit; {
		rows, err := c.rows(k, dir, cookie)
		if err != nil || len(rows) == 0 {
			return list, err
		}
		for _, row := range rows[:min(len(rows), limit-len(list))] {
			cookie = row.Cookie
			if entry, err := c.surveyName(k, dir, row.Name); err == nil {
				list = append(list, entry)
			} else if !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ESTALE) {
				return nil, err
			}
		}
	}
	return list, nil
}

func (c *Client) surveyName(k *Caller, dir *File, name string) (changes.Entry, error) {
	o := c.on(k, dir)
	defer o.End()
	in, err := c.names.Find(o, dir.h.Inode, name)
	if err != nil {
		return changes.Entry{}, err
	}
	defer in.Unref()
	c.trim.UsedOnce(in) // its cap would keep a writer from getting the directory's delegation
	return c.surveyed(o, in, name)
}

func (c *Client) surveyed(o *op.Op, in *inode.Inode, name string) (changes.Entry, error) {
	ask := c.requests.Refresh
	if in.WrittenElsewhere { // a close recalls no cap, so the cache would not show it
		ask = c.requests.Fetch
	}
	err := ask(o, in, inode.StatMask)
	seemsWritten := in.Cap.ID() != 0 && !in.Cap.Issued().Has(caps.FileShared) // older ranks and mounts say no more
	writing := in.IsFile() && (in.Use.Writer() || in.WrittenElsewhere || seemsWritten)
	return changes.Entry{Name: name, Ino: in.Ino, Attr: in.Attr, Writing: writing,
		ChangedHere: in.OwnCtime == in.Attr.Ctime, MadeHere: in.MadeHere}, err
}

// InoOf returns the inode that a name has now, or 0. It checks no permission, and gives the kernel nothing.
func (c *Client) InoOf(k *Caller, dir wire.Ino, name string) (wire.Ino, error) {
	ino, err := named(c, k, dir, func(o *op.Op, dir *inode.Inode) (wire.Ino, error) {
		in, err := c.names.Find(o, dir, name)
		if err != nil {
			return 0, err
		}
		defer in.Unref()
		return in.Ino, nil
	})
	if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ESTALE) {
		return 0, nil
	}
	return ino, err
}

// IsOpen reports whether a file is open for I/O through this client.
func (c *Client) IsOpen(ino wire.Ino) (open bool) {
	c.cached(ino, func(in *inode.Inode) { open = in.Use.Opens().Any() })
	return open
}
