package client

import (
	"errors"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Link gives other one more name.
func (c *Client) Link(k *Caller, other, dir wire.Ino, name string) (Entry, error) {
	if len(name) > wire.MaxName {
		return Entry{}, errNameTooLong
	}
	if err := c.permitLink(k, other); err != nil {
		return Entry{}, err
	}
	if err := c.stillLinked(k, other); err != nil {
		return Entry{}, err
	}
	return c.nameOp(k, &wire.Request{Op: wire.OpLink, Ino: dir, Name: name, Other: other}, true)
}

// stillLinked refuses an open file whose last name another host has removed. The kernel would, but
// goes by its cached link count. A file that never had a name (O_TMPFILE) may get one.
func (c *Client) stillLinked(k *Caller, ino wire.Ino) error {
	c.mu.Lock()
	defer c.unlockFlush()
	in := c.inodes[ino]
	if !k.Thread || in == nil || in.name == "" || !in.used() {
		return nil
	}
	c.ref(in)
	defer c.unref(in)
	if c.mayAttr(in, wire.MaskLink) == NoRight {
		if err := c.fetch(k, in, wire.MaskLink); err != nil {
			return err
		}
	}
	if in.attr.Nlink == 0 {
		return eNOENT
	}
	return nil
}

// Unlink removes a name of anything but a directory.
func (c *Client) Unlink(k *Caller, dir wire.Ino, name string) error {
	c.bugs.beforeUnlink(k, dir, name)
	return c.removeName(k, wire.Request{Op: wire.OpUnlink, Ino: dir, Name: name})
}

// Rmdir removes an empty directory.
func (c *Client) Rmdir(k *Caller, dir wire.Ino, name string) error {
	return c.removeName(k, wire.Request{Op: wire.OpRmdir, Ino: dir, Name: name})
}

// Rename moves a name; flags are those of wire.
func (c *Client) Rename(k *Caller, dir wire.Ino, name string, ndir wire.Ino, nname string, flags uint32) error {
	if len(nname) > wire.MaxName {
		return errNameTooLong
	}
	c.bugs.beforeRename(k, ndir, nname, flags)
	return c.removeName(k, wire.Request{Op: wire.OpRename, Ino: dir, Name: name, NewDir: ndir, NewName: nname, RenameFlags: flags})
}

// removeName runs an unlink, rmdir or rename until it acts on the inodes that were checked.
func (c *Client) removeName(k *Caller, r wire.Request) error {
	for again := false; ; again = true {
		try := r
		if err := c.permitNames(k, &try, again); err != nil {
			return err
		}
		if err := c.storeBeforeReplace(k, &try, again); err != nil {
			return err
		}
		if _, err := c.nameOp(k, &try, false); try.Expect == nil || !errors.Is(err, errUnexpected) {
			return err
		}
	}
}

// CachedLinks returns the inode that a name is believed to lead to, or else guess, and its cached
// link count. The count is 0 for a directory and when nothing is known.
func (c *Client) CachedLinks(dir wire.Ino, name string, guess wire.Ino) (wire.Ino, uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.inodes[dir]; d != nil {
		if ino, known := c.cover(d, name); known {
			guess = ino
		}
	}
	if in := c.inodes[guess]; in != nil && !in.isDir() {
		return guess, in.attr.Nlink
	}
	return 0, 0
}

func (c *Client) nameOp(k *Caller, r *wire.Request, entry bool) (e Entry, err error) {
	c.mu.Lock()
	defer c.unlockFlush()
	d, err := c.byIno(r.Ino)
	if err != nil {
		return e, err
	}
	c.ref(d)
	defer c.unref(d)
	dirs := []*Inode{d}
	if r.NewDir != 0 && r.NewDir != r.Ino {
		nd, err := c.byIno(r.NewDir)
		if err != nil {
			return e, err
		}
		c.ref(nd)
		defer c.unref(nd)
		dirs = append(dirs, nd)
	}
	var ch charge
	defer ch.end()
	if err := c.chargeName(k, &ch, d, r); err != nil {
		return e, err
	}
	var cl *call
	ended := c.ownChange(dirs...)
	defer func() { ended(err, cl, r.Name, r.NewName) }()
	if r.Op == wire.OpRename {
		c.expireSource(r, d, dirs[len(dirs)-1])
	}
	if r.Op == wire.OpMknod {
		r.Mode = modeInDir(k, d, r.Mode)
	}
	cl, err = c.change(k, r)
	defer c.doneWith(cl)
	if errors.Is(err, errUnexpected) && r.Expect != nil && r.Expect.OneRank {
		c.expireName(d, r.Name) // the next attempt then needs no condition
	}
	if err != nil && len(r.Release) > 0 { // the kernel does not count the name as gone, and Ls is
		if in := c.inodes[r.Release[0].Ino]; in != nil && in.attrUntil > c.now() && c.notifier != nil {
			in.attrUntil = 0
			c.ref(in)
			c.voidAttrs(in)
			c.unref(in)
		}
	}
	if err != nil || !entry {
		return e, err
	}
	if cl.in == nil {
		return e, eIO
	}
	if cl.reply.Far != nil { // what was known of it is of before
		if err := c.fetch(k, cl.in, statMask); err != nil {
			return e, err
		}
	}
	return c.entry(k, cl.in)
}

// releaseLink gives up Ls of what is being unlinked or renamed along with the request: the rank
// need not ask for it.
func (c *Client) releaseLink(d *Inode, r *wire.Request) {
	ino, ok := c.cover(d, r.Name)
	in := c.inodes[ino]
	to, _ := c.route(r)
	mine := func() bool {
		return in.cap.id != 0 && !in.cap.job && !in.dirty && in.cap.implemented&caps.LinkShared != 0 && in.at == to && in.at.state == sessOpen
	}
	if !ok || in == nil || !mine() {
		return
	}
	c.lose(in, caps.LinkShared)
	in.cap.issued &^= caps.LinkShared
	// The kernel trusts its nlink. Of a last name it lowers that itself when the answer comes;
	// else others may change it from now on, and the kernel must forget it first.
	if in.attrUntil > c.now() && c.notifier != nil && (r.Op == wire.OpRename || in.attr.Nlink > 1) {
		in.attrUntil = 0
		c.ref(in)
		c.voidAttrs(in)
		c.unref(in)
		if !mine() || in.attrUntil > c.now() || in.cap.issued&caps.LinkShared != 0 {
			return // something came between: the rank asks
		}
	}
	in.cap.implemented &^= caps.LinkShared
	in.cap.pending &^= caps.LinkShared
	r.Release = append(r.Release, *c.makeUpdate(in, 0))
}
