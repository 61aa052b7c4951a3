package client

import (
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// File is an open file or directory.
type File struct {
	in     *Inode
	gen    uint64 // session generation it was opened in
	rd, wr bool
	app    bool
	lazy   bool
	Direct bool // the kernel goes around its page cache
	Keep   bool // the kernel's pages may stay over this open

	askedCaps bool    // whether it has security.capability
	errSeen   uint64  // losses reported
	cur       listing // directories
	stream    stream

	saved *mountstate.File
}

// Ino is the file's inode number.
func (f *File) Ino() wire.Ino { return f.in.ino }

const accMode = 3

// modes splits the flags of open(2).
func modes(flags uint32) (rd, wr, app bool) {
	switch flags & accMode {
	case syscall.O_WRONLY:
		wr = true
	case syscall.O_RDWR:
		rd, wr = true, true
	default:
		rd = true
	}
	return rd, wr, wr && flags&syscall.O_APPEND != 0
}

func wantOf(rd, wr, app bool) (want, must caps.Bits) {
	if rd {
		want, must = want|wantRead, must|caps.FileRd
	}
	if wr {
		want, must = want|wantWrite, must|caps.FileWr
	}
	if app {
		want |= caps.FileExcl // its turn comes when it writes
	}
	return want, must
}

func (c *Client) openFile(in *Inode, rd, wr, app bool) *File {
	f := &File{in: in, gen: c.gen, rd: rd, wr: wr, app: app}
	if in.errTold { // else it reports a loss that nobody has heard of, as Linux does
		f.errSeen = in.errSeq
	}
	c.ref(in)
	if in.opens.rd+in.opens.wr == 0 && (rd || wr) {
		c.open++
	}
	if rd {
		in.opens.rd++
		in.lastRd = c.now()
	}
	if wr {
		in.opens.wr++
		in.lastWr = c.now() - int64(60*time.Millisecond)
	}
	if rd && wr {
		in.opens.rw++
	}
	if app {
		in.opens.app++
	}
	if in.isReg() {
		c.dirty[in] = struct{}{}
		f.setLazy(c.wb.lazy)
		c.choosePageCache(f)
	}
	return f
}

// Open opens by number. A client that holds what the mode needs asks nobody.
func (c *Client) Open(k *Caller, ino wire.Ino, flags uint32, killPriv bool) (*File, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(ino)
	if err != nil {
		return nil, err
	}
	c.ref(in)
	defer c.unref(in)
	if err := c.refreshForOpen(k, in); err != nil {
		return nil, err
	}
	if in.isDir() {
		return c.openFile(in, false, false, false), nil
	}
	rd, wr, app := modes(flags)
	if err := c.permitOpenFlags(k, in, flags); err != nil {
		return nil, err
	}
	if flags&syscall.O_TRUNC != 0 {
		r := &wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetSize | wire.SetMtimeNow}
		if killPriv {
			r.Set |= wire.SetKillSuid
		}
		cl, err := c.truncate(k, in, r)
		c.doneWith(cl)
		if err != nil {
			return nil, err
		}
	}
	want, must := wantOf(rd, wr, app)
	if !in.isReg() {
		return c.openFile(in, false, false, false), nil
	}
	// Fs besides: with it the open is not of a shared file, and need not be direct.
	if !in.cap.issued.Has(must|caps.FileShared) || !in.usable() {
		cl, err := c.do(k, &wire.Request{Op: wire.OpOpen, Ino: ino, Want: want, OpenFlags: flags})
		c.doneWith(cl)
		if err != nil {
			return nil, err
		}
	}
	c.noteInlineOpen(in)
	f := c.openFile(in, rd, wr, app)
	f.Direct = f.Direct || flags&syscall.O_DIRECT != 0 && c.cachePolicy() != CacheMappable
	return f, nil
}

// Release closes f. Nothing is waited for: close promises no more than write did.
func (c *Client) Release(f *File) {
	c.mu.Lock()
	in := f.in
	if f.rd {
		in.opens.rd--
	}
	if f.wr {
		if in.opens.wr--; in.opens.wr == 0 {
			in.blocks.keepTotalOnly()
		}
	}
	if f.rd && f.wr {
		in.opens.rw--
	}
	if f.app {
		in.opens.app--
	}
	if in.opens.rd+in.opens.wr == 0 && (f.rd || f.wr) {
		c.open--
	}
	f.setLazy(false)
	f.dropSaved()
	c.releasePages(in)
	c.reads.closed(f)
	switch {
	case in.at.state != sessOpen || in.cap.job:
	case in.buf != nil:
		if !c.alone(in) && in.opens.wr == 0 {
			c.flushData(in) // somebody may wait for what we have written
		}
	case in.dirty || f.wr && in.opens.wr == 0 && in.cap.told&writeBits != 0:
		c.partWithWriter(in)
	}
	c.unref(in)
	c.unlockFlush()
}

// CloseError is what close(2) reports: that something written through any handle of the file is
// lost, which each open file says once, or that a session was lost with locks, and then all of
// f fails until it is closed (4.13). It waits for nothing: close promises no more than write did.
func (c *Client) CloseError(f *File) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.in.truncating {
		if err := c.awaitTruncate(&Caller{Op: "FLUSH", Ino: f.in.ino}, f.in); err != nil {
			return err
		}
	}
	return f.lost()
}

// lost takes the error that f has not reported yet, as Linux's errseq does.
func (f *File) lost() error {
	in := f.in
	if f.errSeen < in.errSeq {
		f.errSeen, in.errTold = in.errSeq, true
		f.saveErrorsSeen()
		return in.errWhat
	}
	if f.gen < in.lostGen {
		return ErrLost
	}
	return nil
}

// Fsync makes f's data durable on every in-sync replica and its metadata in the journal.
func (c *Client) Fsync(k *Caller, f *File) error {
	c.mu.Lock()
	defer c.unlockFlush()
	if err := c.syncMapping(k, f.in); err != nil {
		return err
	}
	return c.fsync(k, f)
}

func (c *Client) fsync(k *Caller, f *File) error {
	return c.acrossEvictions(k, func() error { return c.flushAndWait(k, f) })
}

func (c *Client) flushAndWait(k *Caller, f *File) error {
	in := f.in
	if err := c.awaitTruncate(k, in); err != nil {
		return err
	}
	if err := f.lost(); err != nil {
		return err
	}
	c.flushInline(in, true)
	if err := c.settleData(k, in); err != nil {
		return err
	}
	if err := c.announcePages(k, in); err != nil {
		return err
	}
	if in.dirty && in.cap.id == 0 { // a rank that lost it must hear of it first
		if err := c.need(k, in, f, caps.FileWr, false); err != nil {
			return err
		}
	}
	if in.dirty {
		c.update(in, 0)
	}
	if err := in.at.waitSafe(k, in.at.unsafeTid()); err != nil {
		return err
	}
	if in.dir != nil {
		for _, s := range slices.Clone(c.sessions) {
			if !in.leasesFrom(s) {
				continue
			}
			if err := s.waitSafe(k, s.unsafeTid()); err != nil {
				return err
			}
		}
	}
	return f.lost()
}

// Statfs is the size of the file system, or of the quota that applies to the root of the mount.
func (c *Client) Statfs(k *Caller) (wire.Statfs, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	st, err := c.clusterStatfs(k)
	if err == nil {
		err = c.limitStatfs(k, &st)
	}
	return st, err
}

func (c *Client) clusterStatfs(k *Caller) (wire.Statfs, error) {
	cl, err := c.do(k, &wire.Request{Op: wire.OpStatfs, Ino: wire.RootIno})
	if err != nil {
		return wire.Statfs{}, err
	}
	if cl.reply.Statfs == nil {
		return wire.Statfs{}, eIO
	}
	return *cl.reply.Statfs, nil
}
