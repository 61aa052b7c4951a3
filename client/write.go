package client

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// WriteFlags qualify a write.
type WriteFlags struct {
	Append   bool // O_APPEND: the offset is ours to choose (B5)
	FromMmap bool // WRITE_CACHE: pages written back
	Kill     bool // clear setuid and setgid
	Sync     bool // O_DSYNC or O_SYNC
	Cached   bool // the kernel has copied the data into its pages
}

// Write writes data at off, or at the true end: under Fb into the buffer, else to every in-sync
// replica before it returns. What it changes of size and mtime is dirty until flushed.
func (c *Client) Write(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) (int, error) {
	if len(data) == 0 {
		return 0, nil
	}
	if c.bugs != nil {
		return c.bugs.write(k, f, data, off, fl)
	}
	return c.writeData(k, f, data, off, fl)
}

func (c *Client) writeData(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) (int, error) {
	in := f.in
	c.mu.Lock()
	defer c.unlockFlush()
	if f.gen < in.lostGen {
		return 0, ErrLost
	}
	if !in.isReg() || in.layout.ObjectSize == 0 {
		return 0, syscall.EINVAL
	}
	if err := c.checkWrite(k, f, fl); err != nil {
		return 0, err
	}
	if fl.FromMmap {
		if err := c.writeBack(k, in, data, off); err != nil {
			return 0, err
		}
		in.countWrite(k, len(data), true)
		return len(data), nil
	}
	if fl.Append {
		if !f.app { // F_SETFL O_APPEND after the open
			f.app = true
			in.opens.app++
		}
		for in.append {
			k.why = reason{kind: waitTurn, ino: in.ino}
			if err := c.await(k, in.changed.wait()); err != nil {
				return 0, err
			}
		}
		in.append = true
		defer func() { in.append = false; in.changed.wake() }()
	}
	if err := c.writeWithPages(k, f, data, off, fl); err != nil {
		return 0, err
	}
	in.countWrite(k, len(data), false)
	if fl.Sync {
		if err := c.fsync(k, f); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

// writeOut admits a write and puts its bytes where they belong. Whatever had to be waited for
// may have changed everything: it is looked at from the start again.
func (c *Client) writeOut(k *Caller, f *File, data []byte, off uint64, app bool) error {
	in := f.in
	var ch charge
	defer ch.end()
	for {
		end, err := c.admit(k, f, &off, uint64(len(data)), app)
		if err != nil {
			return err
		}
		if !ch.covers(in, end) {
			if err := c.chargeGrowth(k, &ch, in, end); err != nil {
				return err
			}
			continue
		}
		room, err := c.awaitRoom(k, in, off, len(data))
		switch {
		case err != nil:
			return err
		case room == roomAwaited:
			continue
		case room == roomGranted && (c.mayBuffer(in) || c.mayBufferShared(f)):
			c.noteFootprint(f, byteRange{off, end})
			in.lastWr = c.now()
			if app {
				k.reach(mountstate.Uncertain)
			}
			c.hold(in, data, off)
			c.wrote(in, off, end)
			if app {
				c.countAppend(in, off, end)
			}
			k.reach(mountstate.Written)
			return nil
		case in.unborn(), in.holds(off, end):
			// Buffered before b went. It goes first, or it would come behind this write.
			c.flushData(in)
			k.why = in.stored()
			if err := c.await(k, in.changed.wait()); err != nil {
				return err
			}
			continue
		}
		c.noteFootprint(f, byteRange{off, end})
		in.nwr++ // from here to the flush of what it changed, w is not given up
		in.lastWr = c.now()
		if app {
			k.reach(mountstate.Uncertain)
		}
		gen, losses := c.gen, in.errSeq
		err = c.store(k, in, data, off, room)
		in.lastWr = c.now()
		if err == nil {
			c.wb.full = false
			c.wrote(in, off, end)
			k.reach(mountstate.Written)
		}
		if in.nwr--; in.nwr == 0 {
			in.changed.wake()
		}
		if gen != c.gen && !app && c.awaitReclaim(k) == nil && in.errSeq == losses {
			continue // the file is ours again, and writing in place twice does no harm
		}
		return err
	}
}

// admit waits until the write may begin: Fw, for an append Fx and with it the true size, and
// a write range that reaches its end. A WRITE that waits for bits is counted as parked: a
// revoke's invalidation must not wait for the folio it owns.
func (c *Client) admit(k *Caller, f *File, off *uint64, n uint64, app bool) (end uint64, err error) {
	in := f.in
	bits, r := caps.FileWr, byteRange{*off, *off + n}
	if app {
		bits, r = bits|caps.FileExcl, wholeFile
	}
	for {
		if err := c.needUnless(k, in, f, bits, r, true, nil); err != nil {
			return 0, err
		}
		if app {
			if in.fresh&wire.MaskFile == 0 {
				if err := c.fetch(k, in, wire.MaskFile); err != nil {
					return 0, err
				}
				if in.fresh&wire.MaskFile == 0 && in.cap.issued.Has(bits) {
					in.fresh |= wire.MaskFile // asked under Fx: nobody else can have changed it
				}
				continue
			}
			*off = in.attr.Size
		}
		end = *off + n
		if end > wire.MaxFileBytes {
			return 0, syscall.EFBIG // no rank gives a range that reaches there
		}
		if end <= in.cap.maxSize {
			if end > in.cap.maxSize/2 && in.cap.askedMax < in.cap.maxSize && !in.cap.job {
				in.cap.askedMax = in.cap.maxSize // once per range, ahead of need
				c.update(in, in.cap.maxSize)
			}
			return end, nil
		}
		// The rank answers this even while a REVOKE of w is out (Q-e).
		if in.cap.askedMax < end {
			in.cap.askedMax = end
			c.update(in, end)
		}
		k.why = reason{kind: waitRange, rank: in.at.num, ino: in.ino}
		if err := c.await(k, in.changed.wait()); err != nil {
			return 0, err
		}
	}
}

// store writes to the OSDs; the lock is dropped meanwhile.
func (c *Client) store(k *Caller, in *Inode, data []byte, off uint64, room writeRoom) error {
	gen := c.gen
	in.inline.max = 0
	g := c.writeThrough(in, data, off, room)
	k.why = reason{kind: waitObjects, ino: in.ino}
	err := c.sleep(k, g.done)
	if err == nil {
		err = g.err
	}
	c.mu.Lock()
	if c.noteFence(gen, err); gen != c.gen {
		return ErrLost // the new life has not the right to say what the old one wrote
	}
	if err == ErrInterrupted {
		c.outlives(in, g, func() {
			if in.cap.implemented&caps.FileWr != 0 {
				c.wrote(in, off, off+uint64(len(data)))
			}
		})
	}
	return err
}

// outlives: who waited for the writes of g was killed, and the store may carry them out for as long
// as it likes. Until it has, w is not given up, or they would come behind what others write; then
// follows what they changed, if anything.
func (c *Client) outlives(in *Inode, g *gather, then func()) {
	in.nwr++
	c.ref(in)
	gen := c.gen
	go func() {
		select {
		case <-g.done:
		case <-c.closed:
			return
		}
		c.mu.Lock()
		if gen == c.gen && g.err == nil && then != nil {
			then()
		}
		if in.nwr--; in.nwr == 0 {
			in.changed.wake()
		}
		c.unref(in)
		c.unlockFlush()
	}()
}

// wrote notes what a finished write changed.
func (c *Client) wrote(in *Inode, off, end uint64) {
	if off > in.attr.Size && !in.attr.Sparse {
		in.attr.Sparse = true
		in.dirtySet |= wire.SetSparse
	}
	if end > in.attr.Size {
		in.attr.Size = end
		in.dirtySet |= wire.SetSize
	}
	in.touch(wire.TimeOf(time.Now()))
	c.makeDirty(in)
}

// touch is what a write does to the times. An mtime in the future comes back to now. Beside other
// writers that holds only for one that was set: theirs may just be from a clock that is ahead.
func (in *Inode) touch(now wire.Time) {
	a := &in.attr
	if a.Ctime.Before(a.Mtime) || now.Before(a.Mtime) && in.cap.implemented.Has(caps.FileExcl) {
		a.Mtime = now
		in.timeSeq++
	}
	a.Mtime, a.Ctime = wire.MaxTime(a.Mtime, now), wire.MaxTime(a.Ctime, now)
}

func (c *Client) makeDirty(in *Inode) {
	in.dirtySet |= wire.SetMtime | wire.SetCtime
	if !in.dirty {
		in.dirty, in.dirtyAt = true, c.now()
		c.dirty[in] = struct{}{}
	}
	in.save()
}

// writePages takes pages dirtied through mmap, at once whatever caps are held, and never past
// the end: bytes there would come to light when the file grows. It may wait for the store.
func (c *Client) writePages(k *Caller, in *Inode, data []byte, off uint64) (int, error) {
	n := len(data)
	var room writeRoom
	for room == roomAwaited {
		if in.stranded() != nil { // older data is still to be written
			if err := c.awaitReclaim(k); err != nil {
				return 0, err
			}
		}
		if off >= in.attr.Size {
			return n, nil
		}
		data = data[:min(uint64(len(data)), in.attr.Size-off)]
		end := off + uint64(len(data))
		var err error
		switch room, err = c.awaitRoom(k, in, off, len(data)); {
		case room == roomAwaited:
		case room == roomGranted && c.mayBuffer(in) && end <= in.cap.maxSize:
			c.hold(in, data, off)
			c.wrote(in, off, end)
			return n, nil
		case in.unborn() || in.holds(off, end):
			c.flushData(in)
			k.why = in.stored()
			room, err = roomAwaited, c.await(k, in.changed.wait())
		}
		if err != nil {
			return 0, err
		}
	}
	in.nwr++
	err := c.store(k, in, data, off, room)
	if err == nil {
		c.storedPages(in, off, off+uint64(len(data)))
	}
	if in.nwr--; in.nwr == 0 {
		in.changed.wake()
	}
	return n, err
}

// lateTimes hands in the time of pages that were stored without Fw, now that it may be here.
func (c *Client) lateTimes(in *Inode) {
	if !in.cap.issued.Has(caps.FileWr) {
		return
	}
	in.homeless = false
	if in.late == (wire.Time{}) {
		return
	}
	in.tellLate()
	c.makeDirty(in)
}

func (in *Inode) storedLate(now wire.Time) { in.late, in.lateSeq = now, in.timeSeq }

// tellLate is what such pages do to the times, now that these can be told. Others may have set them meanwhile, and that was before
// the pages were stored if nothing has changed since then.
func (in *Inode) tellLate() {
	a := &in.attr
	if in.timeSeq == in.lateSeq || a.Ctime.Before(in.late) {
		if a.Ctime.Before(a.Mtime) {
			in.touch(in.late)
		}
		a.Mtime = wire.MaxTime(a.Mtime, in.late)
	}
	a.Ctime = wire.MaxTime(a.Ctime, in.late)
	in.late = wire.Time{}
}
