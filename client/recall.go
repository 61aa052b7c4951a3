package client

import "github.com/capstan-fs/capstan/wire"

// onRecall gives caps back until the rank's target is met, least recently used first: those of
// inodes that the kernel has forgotten, then those of inodes that it knows and nobody has open.
func (c *Client) onRecall(s *session, m *wire.Recall) {
	if m.Unused != nil {
		c.releaseUnused(s, m.Unused)
		return
	}
	excess := s.ncaps - int(m.Max)
	for in := range c.idle.heldFrom(s) {
		if excess <= 0 {
			break
		}
		c.drop(in)
		excess--
	}
	var unused []wire.Ino
	prunes := c.nameDropper() == nil
	for in := range c.byKernel.heldFrom(s) {
		if excess <= 0 || c.notifier == nil {
			break
		}
		// A kernel that prunes keeps a file only while it is in use, by O_PATH for example, and
		// then the cap must keep its data. It keeps a directory for any cached name below it.
		switch {
		case prunes && !in.isDir():
			c.byKernel.push(in) // if the kernel refuses, another is tried next time
		case !c.surrender(in):
			continue
		}
		unused = append(unused, in.ino)
		excess--
	}
	if prunes {
		c.prune(unused...)
	}
	s.flushSoon()
}

// surrender gives back the cap of an inode that the kernel still knows, unless it is in use. This
// is a revoke of every bit, so the kernel's attributes and names expire before the release is sent.
// The inode stays, and its next use asks the rank by number.
func (c *Client) surrender(in *Inode) bool {
	if in.cap.id == 0 || in.refs > 0 || in.unsettled() || in.redo > 0 || !in.locks.Empty() || in.at.state != sessOpen {
		return false
	}
	c.sendAtimeOf(in)
	in.unlist()
	in.cap.pending, in.cap.surrendered, in.unplaced = 0, true, false
	c.revoke(in)
	if in.dir != nil {
		in.dir.dropUncovered(c.now())
	}
	return true
}

// answerAsRemoved rewrites ESTALE for an inode that no cap kept. Another host removed it
// and the rank purged it, but it may still be a working directory or behind an O_PATH descriptor.
// As on a local file system it has its attributes, a link count of 0 and no entries.
func (c *Client) answerAsRemoved(r *wire.Request, m *wire.Reply) {
	if m.Errno != uint32(eSTALE) {
		return
	}
	in := c.inodes[r.Ino]
	if !in.mayBePurged() {
		if c.inodes[r.NewDir].mayBePurged() {
			m.Errno = uint32(eNOENT)
		}
		return
	}
	switch r.Op {
	case wire.OpGetattr, wire.OpGetxattrs:
		st := &wire.InodeStat{Ino: in.ino, Valid: wire.MaskAll, Attr: in.attr, TruncSeq: in.tseq, TimeSeq: in.timeSeq,
			HasACL: in.hasACL, HasXattrs: true, Xattrs: in.xattrs}
		st.Attr.Nlink = 0
		m.Errno, m.Target = 0, st
	case wire.OpReaddir:
		m.Errno, m.End = 0, true
	case wire.OpLookup, wire.OpCreate, wire.OpMkdir, wire.OpMknod, wire.OpSymlink, wire.OpLink, wire.OpUnlink, wire.OpRmdir, wire.OpRename:
		if r.Name != "." && r.Name != ".." { // a file handle stays stale
			m.Errno = uint32(eNOENT)
		}
	}
}

// mayBePurged: besides a surrendered cap, that of a directory ends with a migration, even if it is open.
func (in *Inode) mayBePurged() bool {
	return in != nil && (in.cap.id == 0 && in.cap.surrendered || in.isDir() && in.nlookup > 0)
}

// cancelSurrender keeps a cap that a request needs before its release was sent. The rank still
// counts on the cap: it grants no lease for a name that Fs covers.
func (c *Client) cancelSurrender(r *wire.Request) {
	for _, ino := range [...]wire.Ino{r.Ino, r.NewDir} {
		if in := c.inodes[ino]; in != nil && in.cap.job && in.cap.surrendered {
			in.cap.pending, in.cap.surrendered = in.cap.implemented, false
		}
	}
}
