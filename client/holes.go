package client

import (
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Where data is in a file: an object that is absent, and what an object holds no blocks for,
// is a hole. The store's grain is 4 KiB. Bytes that are buffered here go out first, and with
// Fr or Fw in hand nobody else buffers any.

// dataIn lists the parts of [off, off+n) that hold data, in the order of the file. The lock is
// dropped meanwhile.
func (c *Client) dataIn(k *Caller, in *Inode, off, n uint64) ([]wire.Extent, error) {
	if in.inline.set {
		return []wire.Extent{{Off: off, Len: n}}, nil
	}
	spans := in.spans(off, n)
	o, barrier := c.objects, c.barrier
	c.unlockFlush()
	defer c.mu.Lock()
	g := newGather(len(spans))
	parts := make([][]wire.Extent, len(spans))
	var mu sync.Mutex
	for i, s := range spans {
		o.Submit(s.obj, []wire.ObjOp{{Kind: wire.ObjExtents, Off: s.off, Len: s.len}}, barrier,
			func(errno uint32, res []wire.ObjResult, err error) {
				if errno == uint32(syscall.ENOENT) {
					errno = 0
				} else if errno == 0 && err == nil && len(res) > 0 {
					var es []wire.Extent
					es, err = wire.Extents(res[0].Data)
					mu.Lock()
					parts[i] = es
					mu.Unlock()
				}
				g.end(objErr(s.obj, errno, err))
			})
	}
	if err := c.sleep(k, g.done); err != nil {
		return nil, err
	}
	if g.err != nil {
		return nil, g.err
	}
	var out []wire.Extent
	for i, s := range spans {
		for _, e := range parts[i] {
			from, to := max(e.Off, s.off), min(e.Off+e.Len, s.off+s.len)
			if from >= to {
				continue
			}
			e = wire.Extent{Off: off + s.at + from - s.off, Len: to - from}
			if k := len(out); k > 0 && out[k-1].Off+out[k-1].Len == e.Off {
				out[k-1].Len += e.Len
			} else {
				out = append(out, e)
			}
		}
	}
	return out, nil
}

// Lseek finds the first data, or the first hole, at or behind off. The end of the file counts
// as a hole.
func (c *Client) Lseek(k *Caller, f *File, off uint64, hole bool) (uint64, error) {
	in := f.in
	c.mu.Lock()
	defer c.unlockFlush()
	size, err := c.settle(k, f)
	if err != nil {
		return 0, err
	}
	if off >= size {
		return 0, syscall.ENXIO
	}
	if !in.isReg() || in.inline.set { // neither has holes
		if hole {
			return size, nil
		}
		return off, nil
	}
	if hole {
		return c.nextHole(k, in, off, size)
	}
	at, err := c.nextData(k, in, off, size)
	if err == nil && at >= size {
		return 0, syscall.ENXIO
	}
	return at, err
}

// nextHole returns the first offset from at on that holds no data, or size.
func (c *Client) nextHole(k *Caller, in *Inode, at, size uint64) (uint64, error) {
	for batch := uint64(1); at < size; batch = min(2*batch, objectBatch) {
		end := min(size, at+batch*in.layout.Run()-at%in.layout.Run())
		es, err := c.dataIn(k, in, at, end-at)
		if err != nil || len(es) == 0 || es[0].Off > at {
			return at, err
		}
		if at += es[0].Len; at < end {
			break
		}
	}
	return at, nil
}

// nextData returns the first offset from off on that holds data, or size. It remembers the hole,
// because a copy crosses a long one in many calls.
func (c *Client) nextData(k *Caller, in *Inode, off, size uint64) (uint64, error) {
	b := &in.blocks
	version, cacheable := b.version, in.buf == nil && c.mayAttr(in, wire.MaskFile) != NoRight && size == in.attr.Size
	if cacheable && off >= b.holeFrom && off < b.holeTo {
		return b.holeTo, nil
	}
	at, err := c.findData(k, in, off, size)
	if err == nil && cacheable && b.version == version {
		b.holeFrom, b.holeTo = off, at
	}
	return at, err
}

// findData visits objects in the order of their first bytes, until none can have earlier data.
func (c *Client) findData(k *Caller, in *Inode, off, size uint64) (uint64, error) {
	layout, found := in.layout, size
	first, _, _ := layout.Locate(off)
	indexes := []uint64{first}
	next, _ := layout.Objects(off, size)
	if next == first {
		next++
	}
	for perPG := uint32(1); ; perPG = min(4*perPG, wire.MaxListed) {
		for _, i := range indexes {
			from, to := layout.Below(i, off), layout.Below(i, found)
			if at, err := c.firstData(k, in, i, from, to); err != nil {
				return 0, err
			} else if at < to {
				found = layout.FileOffset(i, at)
			}
		}
		_, last := layout.Objects(off, found)
		if next >= last {
			return found, nil
		}
		var err error
		if indexes, next, err = c.objectsWithData(k, in, next, last, perPG); err != nil {
			return 0, err
		}
	}
}

// firstData returns the first offset in [from, to) of an object that holds data, or to.
func (c *Client) firstData(k *Caller, in *Inode, index, from, to uint64) (uint64, error) {
	if from >= to {
		return to, nil
	}
	res, err := c.callObjects(k, in, []uint64{index}, func(uint64) []wire.ObjOp {
		return []wire.ObjOp{{Kind: wire.ObjExtents, Off: from, Len: to - from}}
	})
	if err != nil || len(res[0]) == 0 {
		return to, err
	}
	stored, err := wire.Extents(res[0][0].Data)
	for _, e := range stored {
		if e.Off+e.Len > from {
			return min(max(e.Off, from), to), err
		}
	}
	return to, err
}

// settle makes the store tell the truth of f: the caps to look are here, pages that were
// dirtied through a mapping and what is buffered are written. It returns the size.
func (c *Client) settle(k *Caller, f *File) (size uint64, err error) {
	in := f.in
	if f.gen < in.lostGen {
		return 0, ErrLost
	}
	if in.isReg() {
		bits := caps.FileRd
		if !f.rd {
			bits = caps.FileWr
		}
		if err := c.need(k, in, f, bits, false); err != nil {
			return 0, err
		}
		if n := c.notifier; n != nil && in.pages && in.opens.rw > 0 {
			c.unlockFlush()
			n.Pages(in.ino) // dirty ones are written first (F3)
			c.mu.Lock()
		}
		for in.buf != nil || !in.cap.issued.Has(bits) {
			if err := c.settleData(k, in); err != nil {
				return 0, err
			}
			if err := c.need(k, in, f, bits, false); err != nil {
				return 0, err
			}
		}
	}
	if c.mayAttr(in, wire.MaskFile) == NoRight {
		if err := c.fetch(k, in, wire.MaskFile); err != nil {
			return 0, err
		}
	}
	return in.attr.Size, nil
}
