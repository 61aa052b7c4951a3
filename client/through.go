package client

import (
	"bytes"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// writeThrough sends a write that awaitRoom has admitted to the OSDs. It is called with the lock and
// returns without it. The data is copied, because a caller that is killed leaves its buffer behind
// while the objecter may still resend it. The copy counts against dirty_max until it is answered.
func (c *Client) writeThrough(in *Inode, data []byte, off uint64, room writeRoom) *gather {
	spans := in.spans(off, uint64(len(data)))
	claims := make([]objecter.Claim, len(spans))
	granter, submit, barrier := c.granter(), c.objects.Submit, c.barrier
	if room == roomGranted {
		submit = granter.SubmitGranted
	}
	for i, s := range spans {
		granter.Charge(&claims[i], s.obj, blockSpan(s.off, s.off+s.len))
	}
	c.wb.through++
	memory := len(data) + len(spans)*objectOverhead
	c.wb.addMemory(memory)
	c.wb.sending += int64(memory)
	c.unlockFlush()

	g := newGather(len(spans))
	for i, s := range spans {
		part, recycle := copyForSending(data[s.at : s.at+s.len])
		ops := []wire.ObjOp{{Kind: wire.ObjWrite, Off: s.off, Len: s.len, DataLen: uint32(s.len), Data: part}}
		submit(s.obj, ops, barrier, c.locked(s.obj, func(err error) {
			granter.Release(&claims[i])
			c.wb.sent(int(s.len) + objectOverhead)
			if err == nil {
				recycle()
				in.noteWritten(off+s.at, off+s.at+s.len)
			}
			g.end(err)
		}))
	}
	return g
}

// takeRoom waits for the room to rewrite s, which lies at off in the file, with object operations of
// the caller's own. The caller calls release, with the lock, when they are answered.
func (c *Client) takeRoom(k *Caller, in *Inode, off uint64, s span) (release func(), err error) {
	for room := roomAwaited; room == roomAwaited; {
		if room, err = c.awaitRoom(k, in, off, int(s.len)); err != nil {
			return nil, err
		}
	}
	var claim objecter.Claim
	granter, memory := c.granter(), int(s.len)+objectOverhead
	granter.Charge(&claim, s.obj, blockSpan(s.off, s.off+s.len))
	c.wb.addMemory(memory)
	c.wb.sending += int64(memory)
	return func() {
		granter.Release(&claim)
		c.wb.sent(memory)
	}, nil
}

// copyForSending copies data. Large copies use pooled buffers, which recycle gives back.
func copyForSending(data []byte) (part []byte, recycle func()) {
	b := buffers.Get().(*[]byte)
	if cap(*b) > len(data)+len(data)/4 {
		buffers.Put(b)
		return bytes.Clone(data), func() {}
	}
	*b = append((*b)[:0], data...)
	return *b, func() { buffers.Put(b) }
}

// locked returns a completion that runs done under the lock.
func (c *Client) locked(obj wire.ObjectID, done func(error)) ObjDone {
	return func(errno uint32, _ []wire.ObjResult, err error) {
		run := func() {
			c.mu.Lock()
			done(objErr(obj, errno, err))
			c.unlockFlush()
		}
		if err == nil {
			run()
			return
		}
		// Whoever ends an operation without an answer, such as the map that shows our fence, may hold
		// a lock that Cluster.Objects takes, and that is called under ours (startAnew).
		go run()
	}
}

// sent frees the memory of a write that was on its way.
func (w *writeback) sent(memory int) {
	w.memory -= int64(memory)
	w.sending -= int64(memory)
	w.room.wake()
}
