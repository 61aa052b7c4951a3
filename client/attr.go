package client

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

const errNameTooLong = syscall.ENAMETOOLONG

// Attr is what the kernel is shown of an inode, and for how long it may keep it.
type Attr struct {
	wire.Attr
	Ino    wire.Ino
	Blocks uint64 // of 512 bytes
	TTL    time.Duration
}

// attrOf makes the answer from the cache; the caller has seen to it that it may.
func (c *Client) attrOf(in *Inode) Attr {
	in.show()
	return c.lookOf(in)
}

// lookOf is attrOf for an answer that the kernel learns nothing from.
func (c *Client) lookOf(in *Inode) Attr {
	a := Attr{Attr: in.attr, Ino: in.ino, Blocks: (in.statSize() + 511) / 512}
	a.Size = in.statSize()
	sums := true
	switch {
	case !in.isReg():
		a.Blocks = 0
		if in.isDir() {
			a.Blocks = 8
		}
	case in.attr.Sparse:
		var n uint64
		if n, sums = c.cachedBlocks(in); sums {
			a.Blocks = n
		}
	}
	if sums {
		a.TTL = time.Duration(c.kernelAttr(in))
	}
	return a
}

// fetch asks the rank until the groups of mask have been seen current after the call began. A
// group may be missing from the answer: meanwhile a GRANT made us its only user, and our own
// copy is the truth; or the lock moved on between, and we ask again.
func (c *Client) fetch(k *Caller, in *Inode, mask wire.AttrMask) error {
	return c.fetchFor(k, in, mask, false)
}

// fetchFor is fetch. With statOnly, another host's writes need not have reached the OSDs.
func (c *Client) fetchFor(k *Caller, in *Inode, mask wire.AttrMask, statOnly bool) error {
	statOnly = statOnly && (c.pages.pager != nil || in.opens.rd == 0) // else reads do not wait for Fr
	for try := 0; ; try++ {
		cl, err := c.do(k, &wire.Request{Op: wire.OpGetattr, Ino: in.ino, Mask: mask, StatOnly: statOnly})
		c.doneWith(cl)
		if err != nil {
			return err
		}
		miss := mask & statMask // xattrs are asked for only to get their cap
		if t := cl.reply.Target; t != nil {
			miss &^= t.Valid
		}
		if miss == 0 || c.mayAttr(in, miss) != NoRight {
			return nil
		}
		if miss == wire.MaskFile && in.cap.job && in.usable() && in.cap.implemented&(caps.FileExcl|caps.FileShared) != 0 {
			return nil // not yet given up: nobody else has changed it
		}
		if try == 200 {
			c.log.Error().Stringer("ino", in.ino).Uint8("groups", uint8(miss)).Stringer("caps", in.cap.issued).Msg("the rank does not show attributes that it was asked for")
			return eIO
		}
		// A lock on its way from us to others: what it waits for comes soon.
		t := time.NewTimer(time.Duration(min(try, 50)) * 200 * time.Microsecond)
		c.unlockFlush()
		<-t.C
		c.mu.Lock()
	}
}

const statMask = wire.MaskAuth | wire.MaskLink | wire.MaskFile

// Getattr is what stat shows. By another size or mtime the kernel drops pages that may be older (B3, F9);
// where both are what it was shown last, teach sees to it.
func (c *Client) Getattr(k *Caller, ino wire.Ino) (Attr, error) {
	return c.getattr(k, ino, true, func(in *Inode) (bool, error) {
		in.kernelSize.statBy(k.PID, c.now())
		err := c.shrinkKernelSize(k, in)
		short := in.kernelSize.short && in.most <= in.statSize()
		return short || in.oldPages && in.shown.is(&in.attr), err
	})
}

// getattr asks stale, when the attributes are known, whether the kernel must be taught before the answer.
func (c *Client) getattr(k *Caller, ino wire.Ino, forStat bool, stale func(*Inode) (bool, error)) (Attr, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(ino)
	if err != nil {
		return Attr{}, err
	}
	c.ref(in)
	defer c.unref(in)
	if a, ok := c.bugs.staleAttr(in); ok {
		return a, nil
	}
	defer c.bugs.sawAttr(in)
	if err := c.awaitTruncate(k, in); err != nil {
		return Attr{}, err
	}
	mask := statMask
	if !in.cap.issued.Has(caps.XattrShared) {
		mask |= wire.MaskXattr // a change of xattrs moves ctime
	}
	if c.mayAttr(in, mask) == NoRight {
		if err := c.fetchFor(k, in, mask, forStat); err != nil {
			return Attr{}, err
		}
	}
	blocks, err := c.countBlocks(k, in, forStat)
	if err != nil {
		return Attr{}, err
	}
	if in.isReg() && c.notifier != nil {
		if must, err := stale(in); err != nil {
			return Attr{}, err
		} else if must {
			err := c.teach(k, in)
			a := c.lookOf(in)
			a.TTL, in.attrUntil = 0, 0
			return blocks.apply(a), err
		}
	}
	return blocks.apply(c.attrOf(in)), nil
}

// Modes are the attributes of a directory of which mode and owner alone are sure to be true, without a question to the
// rank. False: all of them are known, or not even these.
func (c *Client) Modes(ino wire.Ino) (Attr, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.inodes[ino]
	if in == nil || !in.isDir() || c.bugs != nil || in.ever&statMask != statMask || c.mayAttr(in, statMask) != NoRight || c.mayAttr(in, wire.MaskAuth) == NoRight {
		return Attr{}, false
	}
	if d := in.dirState(); len(d.parts) == 0 && !d.shared && d.regainDue(c.now()) {
		return Attr{}, false
	}
	return Attr{Attr: in.attr, Ino: ino, Blocks: 8}, true
}

// SetAttr are the changes of a setattr.
type SetAttr struct {
	Set  wire.SetMask
	Attr wire.SetAttr
}

// ioBits are given up with a SETATTR(size) (B12).
const ioBits = caps.FileRd | writeBits

// Setattr changes attributes at the rank. The answer has no timeout: the kernel does not
// check a SETATTR's reply against invalidations that overtook it.
func (c *Client) Setattr(k *Caller, ino wire.Ino, s SetAttr) (Attr, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(ino)
	if err != nil {
		return Attr{}, err
	}
	c.ref(in)
	defer c.unref(in)
	if err := c.awaitTruncate(k, in); err != nil {
		return Attr{}, err
	}
	r := &wire.Request{Op: wire.OpSetattr, Ino: ino, Set: s.Set, Attr: s.Attr}
	var cl *call
	if s.Set&wire.SetSize != 0 && in.isReg() {
		if s.Attr.Size > wire.MaxFileBytes { // the rank's refusal would cost the caps and the block count
			return Attr{}, syscall.EFBIG
		}
		var ch charge
		defer ch.end()
		if err := c.chargeResize(k, &ch, in, s.Attr.Size); err != nil {
			return Attr{}, err
		}
		if grown, err := c.growMapped(k, in, s); grown || err != nil {
			a := c.attrOf(in)
			a.TTL = 0
			return a, err
		}
		cl, err = c.truncate(k, in, r)
		in.kernelSize.truncater, in.kernelSize.truncatedAt = k.PID, c.now()
		if cl == nil && err == nil {
			a := c.attrOf(in)
			a.TTL = 0
			return a, nil
		}
	} else {
		if s.Set&timeBits != 0 {
			if c.maySetTimes(k, in) && c.setTimes(in, s) {
				in.carryAtime(s.Set)
				a := c.attrOf(in)
				a.TTL = 0
				return a, nil
			}
			// Our own earlier writes come before in the one tid order, or their mtime would
			// overwrite the one asked for.
			if err := c.settleWrites(k, in); err != nil {
				return Attr{}, err
			}
		}
		cl, err = c.doAsOwner(k, in, r)
		in.carryAtime(s.Set)
	}
	defer c.doneWith(cl)
	if err != nil {
		return Attr{}, err
	}
	if cl.in != nil {
		in = cl.in
	}
	if c.mayAttr(in, statMask) == NoRight && (cl.reply.Target == nil || cl.reply.Target.Valid&statMask != statMask) {
		if err := c.fetch(k, in, statMask); err != nil {
			return Attr{}, err
		}
	}
	in.kernelAuth.adopted = in.kernelAuth.last // the kernel never ignores this reply
	a := c.attrOf(in)
	a.TTL = 0
	return a, nil
}

// timeBits are what utimes changes.
const timeBits = wire.SetMtime | wire.SetMtimeNow | wire.SetAtime | wire.SetAtimeNow

// setTimes changes mtime and atime under Fx, where nobody else can look: they are flushed with
// the rest. A copy that sets times after it wrote costs no request, and its data stays buffered.
func (c *Client) setTimes(in *Inode, s SetAttr) bool {
	if s.Set&^(timeBits|wire.SetCtime) != 0 || !in.isReg() || in.cap.job || in.nwr > 0 ||
		c.mayAttr(in, wire.MaskFile) == NoRight || !in.cap.issued.Has(caps.FileExcl|caps.FileWr) {
		return false
	}
	now := wire.TimeOf(time.Now())
	in.timeSeq++
	switch {
	case s.Set&wire.SetMtimeNow != 0:
		in.attr.Mtime = now
	case s.Set&wire.SetMtime != 0:
		in.attr.Mtime = s.Attr.Mtime
	}
	switch {
	case s.Set&wire.SetAtimeNow != 0:
		in.attr.Atime, in.dirtySet = now, in.dirtySet|wire.SetAtime
	case s.Set&wire.SetAtime != 0:
		in.attr.Atime, in.dirtySet = s.Attr.Atime, in.dirtySet|wire.SetAtime
	}
	in.attr.Ctime = wire.MaxTime(in.attr.Ctime, now)
	if s.Set&wire.SetCtime != 0 {
		in.attr.Ctime = wire.MaxTime(in.attr.Ctime, s.Attr.Ctime)
	}
	c.makeDirty(in)
	in.saveSetAttrs()
	return true
}

// settleWrites waits for our writes, in flight and buffered, and queues what they made dirty.
func (c *Client) settleWrites(k *Caller, in *Inode) error {
	for in.nwr > 0 || in.buf != nil {
		c.flushData(in)
		if err := c.await(k, in.changed.wait()); err != nil {
			return err
		}
	}
	if in.dirty {
		c.update(in, 0)
	}
	return nil
}

// truncate sends SETATTR(size) with everything released inline that the rank would have to
// ask back: while it is parked the kernel holds write-back of the inode, and an invalidation
// could block on that (F4, B12).
func (c *Client) truncate(k *Caller, in *Inode, r *wire.Request) (*call, error) {
	if err := c.addSetIDLoss(k, in, r); err != nil {
		return nil, err
	}
	defer in.carryAtime(r.Set)
	if in.mapping != nil {
		in.mapping.keepsData = r.Attr.Size > 0
	}
	in.cutting++
	in.changed.wake()
	defer func() { in.cutting-- }()
	give := in.cap.implemented & ioBits
	if give != 0 && !in.cap.job && in.at.state == sessOpen {
		in.cap.issued &^= ioBits
		for in.nwr > 0 || in.nrd > 0 || in.buf != nil {
			c.flushData(in)
			if err := c.await(k, in.changed.wait()); err != nil {
				if !in.cap.job {
					in.cap.issued = in.cap.pending
				}
				return nil, err
			}
		}
		if !in.cap.job && in.cap.id != 0 {
			in.giveUp(ioBits)
			r.Release = append(r.Release, *c.makeUpdate(in, 0))
		}
	}
	if in.dirty {
		c.update(in, 0)
	}
	if r.Attr.Size > in.attr.Size {
		r.Set |= wire.SetSparse
	}
	cl, err := c.sendTruncate(k, in, r)
	in.blocks.forget()
	if err == nil {
		if cl == nil {
			in.attr.Size = r.Attr.Size
		}
		in.kernelSize = kernelSize{}
		in.behind, in.most = false, in.attr.Size // the kernel takes the answer to its own change in, whatever came between
	}
	return cl, err
}
