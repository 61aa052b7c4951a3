package client

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Every write needs two kinds of room before it is accepted: memory within dirty_max, and space that
// the OSDs have granted. A write for which no grant can be had is not buffered, so the OSD's own
// answer reaches the caller.

const (
	blockBytes = 4096 // the unit in which OSDs allocate

	// Memory that is counted besides the data.
	extentOverhead = 96
	objectOverhead = 2048 // an objBuf and its operation in flight

	// maxObjectExtents limits the flights that an object needs; they go one after the other.
	maxObjectExtents = 32 * wire.MaxObjOps
	// scatteredExtents is where an object's write-back begins, so that an fsync or a revoke has few
	// of those flights left to wait for.
	scatteredExtents = 4 * wire.MaxObjOps

	// minMemoryLimit leaves room for the overhead under a dirty_max of a few bytes.
	minMemoryLimit = 16 << 10
	// unbufferedMax stands in for dirty_max on a mount that buffers nothing.
	unbufferedMax = 64 << 20
)

// spaceGranter is the part of an Objects that reserves space; see objecter.Objecter.
type spaceGranter interface {
	Space(obj wire.ObjectID, n, want uint64) (objecter.SpaceState, <-chan struct{})
	Charge(c *objecter.Claim, obj wire.ObjectID, n uint64)
	Release(c *objecter.Claim)
	SubmitGranted(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done ObjDone)
}

// unmetered grants everything, for an Objects that has no reservations.
type unmetered struct{ Objects }

func (unmetered) Space(wire.ObjectID, uint64, uint64) (objecter.SpaceState, <-chan struct{}) {
	return objecter.SpaceGranted, nil
}
func (unmetered) Charge(*objecter.Claim, wire.ObjectID, uint64) {}
func (unmetered) Release(*objecter.Claim)                       {}
func (u unmetered) SubmitGranted(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done ObjDone) {
	u.Submit(obj, ops, barrier, done)
}

func (c *Client) granter() spaceGranter {
	if g, ok := c.objects.(spaceGranter); ok {
		return g
	}
	return unmetered{c.objects}
}

// writeRoom is the room that a write has.
type writeRoom uint8

const (
	roomAwaited   writeRoom = iota // the lock was dropped: check everything again
	roomGranted                    // it may be buffered
	roomUngranted                  // it must go through
)

// awaitRoom checks that a write of n bytes at off can be accepted, or waits once for a change. It
// fails with ENOSPC if an OSD is full.
func (c *Client) awaitRoom(k *Caller, in *Inode, off uint64, n int) (writeRoom, error) {
	wait := func(ch <-chan struct{}) (writeRoom, error) {
		k.why = reason{kind: waitObjects, ino: in.ino}
		return roomAwaited, c.await(k, ch)
	}
	room, end := roomGranted, off+uint64(n)
	memory := n + n/4 // the allocator rounds up
	for at := off; at < end; {
		idx, _, run := in.layout.Locate(at)
		at += run
		memory += objectOverhead + extentOverhead
		ob := in.buf.find(idx)
		if ob != nil && len(ob.dirty) >= maxObjectExtents {
			c.flushData(in)
			return wait(c.wb.room.wait())
		}
		if ob != nil {
			memory += min(ob.bytes, growMax) / 2 // spare capacity of an extent that the write extends
		}
		state, changed := c.granter().Space(in.objectOf(ob, idx), blockSpan(off, end), 2*uint64(max(c.dirtyLimit(), unbufferedMax)))
		switch state {
		case objecter.SpaceFull:
			return roomAwaited, syscall.ENOSPC
		case objecter.SpaceUnknown:
			room = roomUngranted
		case objecter.SpaceShort:
			c.flushAllData()
			return wait(changed)
		case objecter.SpacePending:
			return wait(changed)
		}
	}
	if !c.hasRoom(n, memory) {
		return wait(c.wb.room.wait())
	}
	return room, nil
}

// objectOf names object idx of in. ob, which may be nil, saves formatting the name.
func (in *Inode) objectOf(ob *objBuf, idx uint64) wire.ObjectID {
	if ob != nil {
		return ob.id
	}
	return in.object(idx)
}

// DirtyLimit is the memory that writes may take: dirty_max, or its stand-in if nothing is buffered.
func (c *Client) DirtyLimit() int64 { return c.dirtyLimit() }

func (c *Client) dirtyLimit() int64 {
	if c.cfg.DirtyMax <= 0 {
		return unbufferedMax
	}
	return c.cfg.DirtyMax
}

// hasRoom reports whether n more bytes of data, which take so much memory, are within dirty_max. One
// write is always admitted, however large. Write-back begins at half of the limit.
func (c *Client) hasRoom(n, memory int) bool {
	w := &c.wb
	data, dataLimit := w.held+int64(n), c.dirtyLimit()
	total, limit := w.memory+w.copying+int64(memory), max(dataLimit, minMemoryLimit)
	fits := data <= dataLimit && total <= limit || w.memory == 0
	half := data-w.flying > dataLimit/2 || total-w.sending > limit/2
	if !fits && w.sending == 0 || half && c.now()-w.kicked > int64(5*time.Millisecond) {
		c.flushAllData()
	}
	return fits
}

func (c *Client) flushAllData() {
	w := &c.wb
	w.kicked = c.now()
	if w.kickedSeq == w.seq {
		return
	}
	w.kickedSeq = w.seq
	for in := range w.bufs {
		c.flushData(in)
	}
}

func (w *writeback) addMemory(n int) {
	w.memory += int64(n)
	w.peak = max(w.peak, w.memory+w.copying)
}

// blockSpan is the size of the blocks that [off, end) touches.
func blockSpan(off, end uint64) uint64 {
	return ((end+blockBytes-1)/blockBytes - off/blockBytes) * blockBytes
}

// space is the size of the blocks that x touches.
func (x extents) space() (n uint64) {
	for i := range x {
		n += blockSpan(x[i].off, x[i].end())
		if i > 0 && (x[i-1].end()-1)/blockBytes == x[i].off/blockBytes {
			n -= blockBytes
		}
	}
	return n
}

// memory is what x takes of the heap.
func (x extents) memory() (n int) {
	for i := range x {
		n += cap(x[i].data) + extentOverhead
	}
	return n
}

// around returns the extents that overlap [off, end) and the two that lie next to it. A write of the
// range changes their space and memory by as much as those of all of x.
func (x extents) around(off, end uint64) extents {
	i := x.find(off)
	if i > 0 && (i == len(x) || x[i].off >= off) {
		i--
	}
	return x[i:min(x.find(end)+1, len(x))]
}
