package client

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// changedName notes our own change of a name: kept under Fs as known to be so, and the
// listing with its cookies is void.
func (c *Client) changedName(cl *call, dir *Inode, name string, ino wire.Ino, l *wire.Lease) {
	d := dir.dirState()
	d.own++
	d.listing = nil
	c.learn(cl, dir, name, ino, l)
	// The directory's size and times moved at the rank; ours are not current unless told.
	dir.fresh &^= wire.MaskFile
}

// applyReply takes in everything a reply shows, in the order of the session.
func (c *Client) applyReply(cl *call) {
	m, r := cl.reply, cl.req
	var dir *Inode
	if m.Dir != nil && c.parts[m.Dir.Ino] == nil {
		dir = c.applyStat(cl.s, m.Dir)
	}
	if m.Dir2 != nil && c.parts[m.Dir2.Ino] == nil {
		c.applyStat(cl.s, m.Dir2)
	}
	if m.Target != nil {
		if r.Op == wire.OpGetattr && soleWriter(m.Target) {
			m.Target.Valid |= r.Mask & wire.MaskFile
		}
		cl.in = c.applyStat(cl.s, m.Target)
		c.ref(cl.in)
		if cl.before(cl.in) {
			cl.in.fresh &^= wire.MaskFile
		}
	}
	if f := m.Far; f != nil && m.Errno == 0 && m.Target == nil && f.Rank >= 0 && f.Rank < wire.MaxRanks {
		cl.in = c.farInode(f)
		c.ref(cl.in)
	}
	switch r.Op {
	case wire.OpLookup, wire.OpCreate, wire.OpMkdir, wire.OpMknod, wire.OpSymlink, wire.OpLink, wire.OpUnlink, wire.OpRmdir, wire.OpRename:
	case wire.OpOpen:
		if m.Errno == 0 && cl.in != nil {
			cl.in.cap.told |= r.Want
		}
		return
	case wire.OpReaddir:
		if d := c.directory(r.Ino); d != nil && m.Errno == 0 {
			c.learnListing(cl, d, m)
			if cl.shown = c.ageOf(d); cl.before(d) {
				cl.shown, d.fresh = dirAge{}, d.fresh&^wire.MaskFile
			} else if cl.late(d) {
				cl.shown = dirAge{}
			}
		}
		return
	default:
		return
	}
	if dir == nil || dir.ino != r.Ino {
		if dir = c.directory(r.Ino); dir == nil {
			return
		}
	}
	had := m.Dir != nil && m.Dir.Ino == dir.ino && m.Dir.Valid&wire.MaskFile != 0
	switch {
	case r.Op == wire.OpLookup:
		if cl.before(dir) {
			return
		}
		if m.Errno == 0 && cl.in != nil {
			c.learn(cl, dir, r.Name, cl.in.ino, m.Lease)
		} else if m.Errno == uint32(eNOENT) {
			c.learn(cl, dir, r.Name, 0, m.Lease)
		}
		return
	case m.Errno != 0:
		return
	case r.Op == wire.OpUnlink || r.Op == wire.OpRmdir:
		c.changedName(cl, dir, r.Name, 0, m.Lease)
		if cl.in == nil {
			break
		}
		if r.Op == wire.OpRmdir {
			cl.in.attr.Nlink = 0
		}
	case r.Op == wire.OpRename:
		c.renamed(dir, cl, m.Lease)
	case cl.in != nil:
		c.changedName(cl, dir, r.Name, cl.in.ino, m.Lease)
		dir.rebind(r.Name, cl.in.ino)
		if r.Op == wire.OpCreate && m.Far == nil {
			cl.in.cap.told |= r.Want
		}
		if r.Op == wire.OpMkdir && cl.in.cap.issued&caps.FileShared != 0 {
			// Nobody else can have put a name there before we were told of it.
			d := cl.in.dirState()
			d.complete, d.listing = true, []wire.DirEntry{}
		}
	}
	if had {
		dir.fresh |= wire.MaskFile
	}
	if m.Dir2 != nil && m.Dir2.Valid&wire.MaskFile != 0 {
		if nd := c.inodes[m.Dir2.Ino]; nd != nil {
			nd.fresh |= wire.MaskFile
		}
	}
}

// before reports whether what cl shows of directory dir may be older than a rename of ours into it, which another
// rank has answered: over two sessions the older answer may come last.
func (cl *call) before(dir *Inode) bool { return cl.moves < dir.moved }

// heldFs is the gen of directory ino while we hold its Fs; 0: we do not.
func (c *Client) heldFs(ino wire.Ino) uint64 {
	if in := c.directory(ino); in != nil && in.dir != nil && in.cap.issued&caps.FileShared != 0 {
		return in.dir.gen
	}
	return 0
}

// late reports whether Fs of dir, which one rank gives, does not cover what another one shows in the answer to cl: names may have
// changed before Fs came, and over two sessions the older word may come last.
func (cl *call) late(dir *Inode) bool { return cl.s != dir.at && cl.under != dir.dir.gen }

// farInode is the inode of another rank that a name leads to: attributes and caps are that
// rank's to give.
func (c *Client) farInode(f *wire.Far) *Inode {
	in := c.inodeFor(f.Ino)
	in.heardAt(c.sessionWith(f.Rank))
	if in.ever == 0 {
		in.attr.Mode |= f.Type
	}
	return in
}

// renamed moves what is known of two names. The reply does not say what they lead to now,
// so unless both were known before, both are forgotten: two names of one inode stay as they
// are.
func (c *Client) renamed(dir *Inode, cl *call, l *wire.Lease) {
	r := cl.req
	nd := c.directory(r.NewDir)
	if nd == nil {
		nd = dir
	}
	if !cl.gone { // else the kernel was told, or is about to be, that nothing moved
		moved(dir.dirState(), r.Name, nd.dirState(), r.NewName, r.RenameFlags&wire.RenameExchange != 0, c.now())
	}
	for _, d := range []*Inode{dir, nd} {
		if len(d.dirState().told.until) > 0 {
			c.toldDirs[d] = struct{}{}
		}
	}
	from, okFrom := c.cover(dir, r.Name)
	to, okTo := c.cover(nd, r.NewName)
	// Nor is this answer in order with what the rank of the other directory says: names there may have
	// changed again since.
	known := r.RenameFlags&wire.RenameWhiteout == 0 && okFrom && okTo && from != 0 && dir.at == nd.at && len(dir.dir.parts)+len(nd.dir.parts) == 0
	if nd.at != cl.s || len(nd.dir.parts) > 0 {
		c.moves++
		nd.moved = c.moves
	}
	if known && from == to {
		return
	}
	set := func(d *Inode, name string, ino wire.Ino, l *wire.Lease) {
		c.changedName(cl, d, name, ino, l)
		if !known {
			d.dir.forget(name)
			d.dir.complete = false // absent from names must mean absent
		}
	}
	if r.RenameFlags&wire.RenameExchange == 0 {
		to = 0
	}
	if okFrom {
		nd.rebind(r.NewName, from)
	}
	set(dir, r.Name, to, nil)
	set(nd, r.NewName, from, l)
}

// cover is mayName without the clock: what we believe of a name.
func (c *Client) cover(dir *Inode, name string) (wire.Ino, bool) {
	d := dir.dir
	if d == nil {
		return 0, false
	}
	fs := dir.cap.issued&caps.FileShared != 0
	e := d.names[name]
	if e != nil && (e.gen == d.gen && fs || e.lease > c.now()) {
		return e.ino, true
	}
	return 0, fs && d.complete
}

// doneWith drops the reference that a call's reply holds for its waiter.
func (c *Client) doneWith(cl *call) {
	if cl != nil && cl.in != nil {
		c.unref(cl.in)
		cl.in = nil
	}
}

// Entry is what a name operation tells the kernel. The kernel has one more reference on Ino
// for it. TTL: how long it may trust the name, or with ENOENT its absence; Told must follow.
type Entry struct {
	Ino  wire.Ino
	Attr Attr
	TTL  time.Duration

	at int64 // when TTL was computed
}

// At is when TTL was computed, for Late.
func (e *Entry) At() int64 { return e.at }

// dirFor finds a directory (or any inode) the kernel names.
func (c *Client) byIno(ino wire.Ino) (*Inode, error) {
	in := c.inodes[ino]
	if in == nil {
		return nil, eSTALE
	}
	in.known, in.shownBy = true, nil
	if in.lru == &c.byKernel {
		c.byKernel.push(in) // used
	}
	return in, nil
}

// Lookup finds name in dir.
func (c *Client) Lookup(k *Caller, dir wire.Ino, name string) (e Entry, err error) {
	if len(name) > wire.MaxName {
		return e, errNameTooLong
	}
	if name == "." || name == ".." {
		return c.lookupByNumber(k, dir, name)
	}
	// An inode of another rank may be removed between the name's reply and that rank's.
	for range maxLookups {
		if e, err = c.lookupName(k, dir, name); err != eSTALE {
			break
		}
	}
	return e, err
}

const maxLookups = 16

func (c *Client) lookupName(k *Caller, dir wire.Ino, name string) (e Entry, err error) {
	c.mu.Lock()
	defer c.unlockFlush()
	d, err := c.byIno(dir)
	if err != nil {
		return e, err
	}
	if e, ok, err := c.bugs.staleEntry(dir, name); ok {
		return e, err
	}
	defer func() { c.bugs.sawEntry(dir, name, &e, err) }()
	ino, right := c.mayName(d, name)
	in := c.inodes[ino]
	if right == NoRight || ino != 0 && (in == nil || in.cap.id == 0) {
		c.ref(d)
		defer c.unref(d)
		cl, err := c.do(k, &wire.Request{Op: wire.OpLookup, Ino: dir, Name: name, Flags: c.readAheadFlag()})
		defer c.doneWith(cl)
		switch {
		case err == eNOENT:
			in = nil
		case err != nil:
			return e, err
		case cl.in == nil:
			return e, eIO
		default:
			in = cl.in
		}
	}
	if in == nil {
		if ino, right := c.mayName(d, name); ino == 0 {
			e.TTL, e.at = c.tell(k, d, name, right)
		}
		return e, eNOENT
	}
	c.ref(in)
	defer c.unref(in)
	d.rebind(name, in.ino)
	if err := c.refreshOwner(k, in); err != nil {
		return e, err
	}
	shown := in.shown
	e, err = c.entry(k, in)
	// The wait for attributes, if there was one, may have changed what the name leads to.
	if at, right := c.mayName(d, name); err == nil && at == in.ino && in.steady(shown) && in.cap.issued.Has(caps.AuthShared) {
		e.TTL, e.at = c.tell(k, d, name, right)
		c.trustPrefetched(d, in, &e)
	}
	return e, err
}

// steady: what the kernel was shown last of an inode is still so, so that it does not wait
// for pages to go before it takes an answer's timeouts in.
func (in *Inode) steady(shown toldAttr) bool {
	return !in.pages || shown.is(&in.attr) && !in.oldPages
}

// entry counts the kernel's reference and fills what it wants to know. Attributes never
// known must be asked for: a size of 0 would cut the kernel's pages.
func (c *Client) entry(k *Caller, in *Inode) (Entry, error) {
	c.ref(in)
	defer c.unref(in)
	const all = wire.MaskAuth | wire.MaskLink | wire.MaskFile
	if in.ever&all != all {
		if err := c.fetchFor(k, in, all, true); err != nil {
			return Entry{}, err
		}
	}
	in.kernelRef()
	return Entry{Ino: in.ino, Attr: c.attrOf(in)}, nil
}

// Make describes a new thing for a directory.
type Make struct {
	Mode   uint32 // with type bits
	Umask  uint32
	Rdev   uint32
	Target string // symlink
}

// snapshots is the directory in which CephFS makes a snapshot for each mkdir. There are none here, and whoever makes it by hand
// (mkdir -p D/.snap/DATE) must not believe that his data is safe.
const snapshots = ".snap"

// Mknod makes whatever Mode says: directory, symlink, file without opening it, device.
func (c *Client) Mknod(k *Caller, dir wire.Ino, name string, mk Make) (e Entry, err error) {
	if len(name) > wire.MaxName {
		return e, errNameTooLong
	}
	if len(mk.Target) > wire.MaxSymlink {
		return e, errNameTooLong
	}
	r := &wire.Request{Op: wire.OpMknod, Ino: dir, Name: name, Mode: mk.Mode, Umask: mk.Umask, Rdev: mk.Rdev}
	switch mk.Mode & 0170000 {
	case 0040000:
		if name == snapshots {
			return e, syscall.EOPNOTSUPP
		}
		r.Op = wire.OpMkdir
	case 0120000:
		r.Op, r.Target = wire.OpSymlink, mk.Target
	}
	return c.nameOp(k, r, true)
}
