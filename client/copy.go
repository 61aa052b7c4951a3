package client

import (
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

const (
	copyChunk = 8 << 20 // read at a time, at most
	copyWrite = 1 << 20 // written at a time, at most
	// maxCopy is the data that one call moves: the kernel calls again, and a signal gets its turn.
	maxCopy = 256 << 20
	// maxCopyRange is the length of one call with its holes: FUSE reports it in 32 bits.
	maxCopyRange = 1<<32 - copyChunk
)

// CopyRange copies n bytes from one file into another, or to another place of the same one,
// and says how many it did: fewer at the end of the first. The bytes do not pass the kernel,
// and what is a hole in the first is one in the second.
func (c *Client) CopyRange(k *Caller, from *File, fromOff uint64, to *File, toOff, n uint64) (uint64, error) {
	if !from.rd || !to.wr || to.app {
		return 0, syscall.EBADF
	}
	c.mu.Lock()
	size, err := c.settle(k, from)
	c.unlockFlush()
	if err != nil || fromOff >= size {
		return 0, err
	}
	cp := rangeCopy{c: c, k: k, from: from, to: to, at: fromOff, shift: toOff - fromOff, size: size,
		end:   fromOff + min(n, size-fromOff, maxCopyRange),
		chunk: uint64(min(max(c.dirtyLimit()/4/blockBytes, 1)*blockBytes, copyChunk))}
	for err == nil && cp.at < cp.end && cp.moved < maxCopy {
		err = cp.step()
	}
	if cp.at > fromOff {
		return cp.at - fromOff, nil // after an error the next call meets it again
	}
	return 0, err
}

// rangeCopy is one call of CopyRange. Offsets are those of the source.
type rangeCopy struct {
	c        *Client
	k        *Caller
	from, to *File
	at, end  uint64
	size     uint64
	shift    uint64 // added to get the destination's offset, modulo 2^64
	chunk    uint64
	moved    uint64
}

// step copies the hole at cp.at, if there is one, and a chunk behind it.
func (cp *rangeCopy) step() error {
	data, stop, err := cp.nextChunk()
	if err != nil {
		return err
	}
	for _, e := range data {
		if err := cp.holeUpTo(e.Off); err != nil {
			return err
		}
		if err := cp.copyData(e.Len); err != nil {
			return err
		}
	}
	return cp.holeUpTo(stop)
}

// nextChunk returns the data extents between cp.at and stop.
func (cp *rangeCopy) nextChunk() (data []wire.Extent, stop uint64, err error) {
	c, in, start := cp.c, cp.from.in, cp.at
	c.mu.Lock()
	defer c.unlockFlush()
	if in.attr.Sparse {
		if start, err = c.nextData(cp.k, in, cp.at, cp.size); err != nil || start >= cp.end {
			return nil, cp.end, err
		}
	}
	stop = min(start+cp.chunk, cp.end)
	data, err = c.dataIn(cp.k, in, start, stop-start)
	return data, stop, err
}

func (cp *rangeCopy) holeUpTo(end uint64) error {
	if cp.at < end {
		if err := cp.c.Fallocate(cp.k, cp.to, cp.at+cp.shift, end-cp.at, FallocZero); err != nil {
			return err
		}
		cp.at = end
	}
	return nil
}

func (cp *rangeCopy) copyData(n uint64) error {
	c := cp.c
	if err := c.takeCopyMemory(cp.k, cp.to.in, int64(n)); err != nil {
		return err
	}
	defer c.freeCopyMemory(int64(n))
	reader := *cp.k
	reader.Uncached = true // its memory counts against dirty_max
	b, err := c.read(&reader, cp.from, cp.at, int(n), false)
	if err != nil {
		return err
	}
	b = append(slices.Clip(b), make([]byte, n-uint64(len(b)))...) // it may have been truncated meanwhile
	for part := range slices.Chunk(b, copyWrite) {
		if _, err := c.Write(cp.k, cp.to, part, cp.at+cp.shift, WriteFlags{Kill: !cp.k.Thread && cp.k.UID != 0}); err != nil {
			return err
		}
		cp.at += uint64(len(part))
		cp.moved += uint64(len(part))
	}
	return nil
}

// takeCopyMemory waits until n bytes may be read for a copy. Copies take half of dirty_max at most,
// because they need the other half to write.
func (c *Client) takeCopyMemory(k *Caller, in *Inode, n int64) error {
	c.mu.Lock()
	defer c.unlockFlush()
	for c.wb.copying > 0 && c.wb.copying+n > c.dirtyLimit()/2 || !c.hasRoom(0, int(n)) {
		k.why = reason{kind: waitObjects, ino: in.ino}
		if err := c.await(k, c.wb.room.wait()); err != nil {
			return err
		}
	}
	c.wb.copying += n
	return nil
}

func (c *Client) freeCopyMemory(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wb.copying -= n
	c.wb.room.wake()
}
