package client

import (
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Modes of Fallocate, as the kernel has them.
const (
	FallocKeepSize = 1
	FallocPunch    = 2
	FallocZero     = 16
)

// Fallocate makes room, punches holes or zeroes. Space itself is not reserved: a store that
// replicates and copies on write could not keep such a promise.
func (c *Client) Fallocate(k *Caller, f *File, off, n uint64, mode uint32) error {
	switch mode {
	case 0, FallocKeepSize, FallocPunch | FallocKeepSize, FallocZero, FallocZero | FallocKeepSize:
	default:
		return syscall.EOPNOTSUPP
	}
	if off+n < off || off+n > 1<<63-1 || mode&FallocKeepSize == 0 && off+n > wire.MaxFileBytes {
		return syscall.EFBIG
	}
	if err := c.permitFallocate(k, f, mode); err != nil {
		return err
	}
	if mode == FallocKeepSize {
		return nil
	}
	if mode == 0 && n > 64<<20 {
		c.mu.Lock()
		st, err := c.clusterStatfs(k)
		c.unlockFlush()
		if err != nil {
			return err
		}
		if n > st.Avail {
			return syscall.ENOSPC
		}
	}
	c.mu.Lock()
	defer c.unlockFlush()
	var ch charge
	defer ch.end()
	if mode&FallocKeepSize == 0 {
		if err := c.chargeResize(k, &ch, f.in, off+n); err != nil {
			return err
		}
	}
	if mode == 0 {
		return c.fallocate(k, f, off, n, mode)
	}
	return c.bypassPages(f.in, byteRange{off, off + n}, func() error { return c.fallocate(k, f, off, n, mode) })
}

func (c *Client) fallocate(k *Caller, f *File, off, n uint64, mode uint32) error {
	in := f.in
	if f.gen < in.lostGen {
		return ErrLost
	}
	if err := c.need(k, in, f, caps.FileWr, false); err != nil {
		return err
	}
	if err := c.killFileCaps(k, f); err != nil {
		return err
	}
	// The size must be the true one: it may only grow.
	for in.fresh&wire.MaskFile == 0 || in.cap.issued&(caps.FileShared|caps.FileExcl) == 0 {
		if err := c.fetch(k, in, wire.MaskFile); err != nil {
			return err
		}
		if err := c.need(k, in, f, caps.FileWr, false); err != nil {
			return err
		}
		break
	}
	if mode&(FallocPunch|FallocZero) != 0 {
		// What is buffered goes first: it would come to light again behind the zeros.
		for in.buf != nil || !in.cap.issued.Has(caps.FileWr) {
			if err := c.settleData(k, in); err != nil {
				return err
			}
			if err := c.need(k, in, f, caps.FileWr, false); err != nil {
				return err
			}
		}
	}
	size := in.attr.Size
	grow := mode&FallocKeepSize == 0 && off+n > size
	if grow {
		if _, err := c.admit(k, f, &off, n, false); err != nil {
			return err
		}
	}
	in.nwr++
	in.lastWr = c.now()
	var err error
	var punched byteRange
	version := in.blocks.version
	if stop := min(off+n, max(size, in.attr.Size)); mode&(FallocPunch|FallocZero) != 0 && off < stop {
		punched, err = byteRange{off, stop}, c.punch(k, in, off, stop)
	}
	in.notePunched(punched, err == nil && in.blocks.version == version && in.buf == nil && in.nwr == 1)
	if err == nil {
		end := in.attr.Size
		if grow {
			end = off + n
		}
		if !in.attr.Sparse {
			in.attr.Sparse = true
			in.dirtySet |= wire.SetSparse
		}
		c.wrote(in, in.attr.Size, end)
		in.saveSetAttrs()
	}
	if in.nwr--; in.nwr == 0 {
		in.changed.wake()
	}
	return err
}

// punch makes [off, end) read as zeros and gives its space back. The lock is dropped meanwhile.
func (c *Client) punch(k *Caller, in *Inode, off, end uint64) error {
	layout, gen := in.layout, c.gen
	vector := func(index uint64) []wire.ObjOp {
		from, to := layout.Below(index, off), layout.Below(index, end)
		if to-from == uint64(layout.ObjectSize) {
			return []wire.ObjOp{{Kind: wire.ObjRemove}}
		}
		return []wire.ObjOp{{Kind: wire.ObjZero, Off: from, Len: to - from}}
	}
	for from, to := layout.Objects(off, end); from < to; {
		indexes, next, err := c.objectsWithData(k, in, from, to, wire.MaxListed)
		if err != nil {
			return err
		}
		indexes = slices.DeleteFunc(indexes, func(i uint64) bool { return layout.Below(i, off) == layout.Below(i, end) })
		for batch := range slices.Chunk(indexes, objectBatch) {
			if gen != c.gen {
				return ErrLost // the new instance has no Fw
			}
			if _, err := c.callObjects(k, in, batch, vector); err != nil {
				return err
			}
		}
		from = next
	}
	return nil
}
