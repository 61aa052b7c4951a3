package client

import (
	"syscall"

	"github.com/capstan-fs/capstan/caps"
)

// Under Fl, a lazy handle buffers its writes although other hosts use the file. They see the data
// after fsync, close or an unlock. The buffer never outlives Fw, so sizes and truncation stay exact.

// ForceLazyIO makes all files lazy that are opened from now on, like CephFS's client_force_lazyio.
func (c *Client) ForceLazyIO(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wb.lazy = on
}

// LazyIO makes one open file lazy, like CEPH_IOC_LAZYIO.
func (c *Client) LazyIO(f *File) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !f.in.isReg() {
		return syscall.EINVAL
	}
	f.setLazy(true)
	return nil
}

func (f *File) setLazy(on bool) {
	switch {
	case !f.wr || f.lazy == on:
		return
	case on:
		f.in.opens.lazy++
		f.in.c.wb.usedLazy = true
	default:
		f.in.opens.lazy--
	}
	f.lazy = on
}

// mayBufferShared reports whether an admitted write may be buffered without Fb. It asks for Fl when
// a lazy handle first needs it.
func (c *Client) mayBufferShared(f *File) bool {
	in := f.in
	if in.cap.implemented.Has(caps.FileBuffer) {
		return false // a revoke of Fb waits until the buffer is empty
	}
	lazy := f.lazy && in.cap.issued.Has(caps.FileLazy)
	if f.lazy && !lazy && !in.cap.told.Has(caps.FileLazy) {
		in.lastWr = c.now()
		c.update(in, 0)
	}
	return (lazy || in.cap.region != nil) && !c.wb.full && c.cfg.DirtyMax > 0
}

// buffersShared reports whether other hosts may use the file without a revoke of this buffer.
func (in *Inode) buffersShared() bool {
	return in.buf != nil && !in.cap.implemented.Has(caps.FileBuffer) && in.cap.region == nil
}

// endsBuffering reports whether the buffer must be stored before caps are given up.
func (in *Inode) endsBuffering(leaving caps.Bits) bool {
	return in.buf != nil && (leaving.Has(caps.FileBuffer) ||
		leaving.Has(caps.FileWr) && !in.cap.implemented.Has(caps.FileBuffer))
}

// BeforeClose stores the lazy writes to f's file. CloseError then reports their failure.
func (c *Client) BeforeClose(k *Caller, f *File) error {
	c.mu.Lock()
	defer c.unlockFlush()
	if !f.lazy || !f.in.buffersShared() {
		return nil
	}
	return c.settleData(k, f.in)
}

// storeLazyWrites precedes an unlock. It covers all files, because a lock file usually guards others.
func (c *Client) storeLazyWrites(k *Caller) error {
	if !c.wb.usedLazy {
		return nil
	}
	var files []*Inode
	for in := range c.wb.bufs {
		if in.buffersShared() {
			files = append(files, in)
			c.flushData(in)
		}
	}
	for _, in := range files {
		if err := c.settleData(k, in); err != nil {
			return err
		}
	}
	return nil
}
