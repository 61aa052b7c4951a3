package client

import (
	"cmp"
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// ErrUnchecked comes from Create, for a Caller that is a Thread, together with the Entry of an
// inode that existed and that the kernel itself must check and open.
var ErrUnchecked = errors.New("client: the name exists, and the kernel has not checked it")

// errVanished: the file that a create found was deleted before it could be opened.
var errVanished = errors.New("client: the existing file is gone")

// Retain adds a reference of the kernel to an inode that has one.
func (c *Client) Retain(ino wire.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.inodes[ino]; in != nil {
		in.kernelRef()
	}
}

// Create makes a regular file and opens it; one that exists is opened, unless O_EXCL.
func (c *Client) Create(k *Caller, dir wire.Ino, name string, mode, umask, flags uint32) (e Entry, f *File, err error) {
	const maxTries = 100 // a name whose inode is always missing is damaged
	for range maxTries {
		e, f, err = c.create(k, &wire.Request{Op: wire.OpCreate, Ino: dir, Name: name, Mode: mode, Umask: umask, OpenFlags: flags})
		if !errors.Is(err, errVanished) {
			return e, f, err
		}
	}
	return e, nil, eSTALE
}

// Tmpfile makes a file without a name in the file system of dir.
func (c *Client) Tmpfile(k *Caller, dir wire.Ino, mode, umask, flags uint32) (e Entry, f *File, err error) {
	return c.create(k, &wire.Request{Op: wire.OpTmpfile, Ino: dir, Mode: mode, Umask: umask, OpenFlags: flags})
}

func (c *Client) create(k *Caller, r *wire.Request) (e Entry, f *File, err error) {
	if len(r.Name) > wire.MaxName {
		return e, nil, errNameTooLong
	}
	rd, wr, app := modes(r.OpenFlags)
	r.Want, _ = wantOf(rd, wr, app)
	c.mu.Lock()
	defer c.unlockFlush()
	d, err := c.byIno(r.Ino)
	if err != nil {
		return e, nil, err
	}
	c.ref(d)
	defer c.unref(d)
	r.Mode = modeInDir(k, d, r.Mode)
	var ch charge
	defer ch.end()
	if err := c.chargeName(k, &ch, d, r); err != nil {
		return e, nil, err
	}
	var cl *call
	ended := c.ownChange(d)
	defer func() { ended(err, cl, r.Name) }()
	cl, err = c.change(k, r)
	defer c.doneWith(cl)
	if err != nil {
		return e, nil, err
	}
	in := cl.in
	if in == nil {
		return e, nil, eIO
	}
	if in.cap.pending.Has(caps.FileBuffer) && in.attr.Size == 0 && in.tseq == 0 && in.opens == (opens{}) {
		in.inline.max = cl.reply.InlineMax
	}
	if r.Op == wire.OpTmpfile {
		in.quota.realm = d.quota.realm
	}
	opening := c.completeOpen(k, d, cl)
	switch {
	case errors.Is(opening, eSTALE) && cl.reply.Existed:
		return e, nil, errVanished
	case opening != nil && !errors.Is(opening, ErrUnchecked):
		return e, nil, opening
	}
	if e, err = c.entry(k, in); err != nil || opening != nil {
		return e, nil, cmp.Or(err, opening)
	}
	return e, c.openFile(in, rd, wr, app), nil
}

// completeOpen does what is left when a create has found a file, or one of another rank.
func (c *Client) completeOpen(k *Caller, dir *Inode, created *call) error {
	in, r := created.in, created.req
	far := created.reply.Far != nil // its rank has opened nothing yet
	if far {
		if err := c.fetch(k, in, statMask); err != nil {
			return err
		}
	}
	// A rank of the first release does not report Existed.
	existed := created.reply.Existed || !created.reply.Early && r.OpenFlags&syscall.O_EXCL == 0 &&
		(in.attr.UID != k.UID || !in.isReg() || in.attr.Size > 0)
	if existed {
		c.dirty[in] = struct{}{} // so that the caps of a refused open go back
		if err := c.permitOpen(k, dir, in, r.OpenFlags); err != nil {
			return err
		}
	}
	if existed && r.OpenFlags&syscall.O_TRUNC != 0 && in.isReg() {
		cl, err := c.truncate(k, in, &wire.Request{Op: wire.OpSetattr, Ino: in.ino, Set: wire.SetSize | wire.SetMtimeNow})
		c.doneWith(cl)
		if err != nil {
			return err
		}
	}
	if !far || !in.isReg() {
		return nil
	}
	cl, err := c.do(k, &wire.Request{Op: wire.OpOpen, Ino: in.ino, Want: r.Want, OpenFlags: r.OpenFlags})
	c.doneWith(cl)
	return err
}
