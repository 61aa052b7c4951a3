package client

import (
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

// Create makes a regular file and opens it; one that exists is opened, unless O_EXCL.
func (c *Client) Create(k *Caller, dir wire.Ino, name string, mode, umask, flags uint32) (e Entry, f *File, err error) {
	return c.create(k, &wire.Request{Op: wire.OpCreate, Ino: dir, Name: name, Mode: mode, Umask: umask, OpenFlags: flags})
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
	var cl *call
	ended := c.ownChange(d)
	defer func() { ended(err, cl, r.Name) }()
	cl, err = c.do(k, r)
	defer c.doneWith(cl)
	if err != nil {
		return e, nil, err
	}
	in := cl.in
	if in == nil {
		return e, nil, eIO
	}
	far := cl.reply.Far != nil // it existed, with another rank, which has opened nothing yet
	if far {
		if err := c.fetch(k, in, statMask); err != nil {
			return e, nil, err
		}
	}
	if r.OpenFlags&syscall.O_TRUNC != 0 && in.attr.Size > 0 {
		// It existed after all.
		cl, err := c.truncate(k, in, &wire.Request{Op: wire.OpSetattr, Ino: in.ino, Set: wire.SetSize | wire.SetMtimeNow})
		c.doneWith(cl)
		if err != nil {
			return e, nil, err
		}
	}
	if far && in.isReg() {
		cl, err := c.do(k, &wire.Request{Op: wire.OpOpen, Ino: in.ino, Want: r.Want, OpenFlags: r.OpenFlags})
		c.doneWith(cl)
		if err != nil {
			return e, nil, err
		}
	}
	if e, err = c.entry(k, in); err != nil {
		return e, nil, err
	}
	return e, c.openFile(in, rd, wr, app), nil
}
