package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Write-back: buffered bytes go to the store
//
//   - when the oldest is half of dirty_expire old, so that all is durable, size included, when
//     it is over (B7);
//   - an object at a time, when it has been written to its end;
//   - all of them, when more than half of dirty_max is held back;
//   - before b is given up (step 4 of 4.5), before a truncate, at fsync and at `capstan sync`.
//
// A size that the rank is told covers bytes that are in the store, except where it asks for
// the size itself: so the size of a file whose writer died is never behind zeros that nobody
// wrote, but for what R1 finds in the range.

// flight is one vector of writes to one object.
type flight struct {
	in      *Inode
	ob      *objBuf
	gen     uint64
	granter spaceGranter
	claim   objecter.Claim
	barrier wire.Epoch
	obj     wire.ObjectID
	ops     []wire.ObjOp

	awaitedSince int64 // refused for lack of space while somebody waited; 0: not
}

// flushData sends what is buffered of in; what is written later is not meant.
func (c *Client) flushData(in *Inode) {
	b := in.buf
	if b == nil || c.flushInline(in, false) {
		return
	}
	b.goal, b.since = c.wb.seq, 0
	for _, ob := range b.objs {
		c.launch(in, ob)
	}
}

// launch puts the next flight of ob into the outbox, unless one is under way: the unlock that
// follows sends it.
func (c *Client) launch(in *Inode, ob *objBuf) {
	if ob.fly != nil || len(ob.dirty) == 0 {
		return
	}
	if in.unborn() {
		in.buf.kept = true
		in.at.hurryJournal()
		return
	}
	in.ahead, in.inline.max = true, 0
	memory := ob.dirty.memory()
	ob.fly, ob.dirty = ob.dirty.take(ob.from)
	ob.flyMemory = memory - ob.dirty.memory()
	c.wb.sending += int64(ob.flyMemory)
	n := ob.fly.bytes()
	ob.bytes -= n
	c.wb.flying += int64(n)
	ob.from = ob.fly[len(ob.fly)-1].end()
	fl := &flight{in: in, ob: ob, gen: c.gen, granter: in.buf.granter, barrier: c.barrier,
		obj: ob.id, ops: make([]wire.ObjOp, len(ob.fly))}
	rest := ob.claim.Split(ob.dirty.space())
	fl.claim, ob.claim = ob.claim, rest
	for i, e := range ob.fly {
		fl.ops[i] = wire.ObjOp{Kind: wire.ObjWrite, Off: e.off, Len: uint64(len(e.data)), DataLen: uint32(len(e.data)), Data: e.data}
	}
	c.wb.outbox = append(c.wb.outbox, fl)
	c.wb.flights++
}

func (fl *flight) leave(c *Client) {
	fl.granter.SubmitGranted(fl.obj, fl.ops, fl.barrier, c.locked(fl.obj, func(err error) { c.landed(fl, err) }))
}

// refusalPatience is how long a refused flight may keep somebody waiting; below any revoke_deadline.
const refusalPatience = time.Second

// keepRefused decides whether a flight is sent again that an OSD has refused in spite of its grant:
// the OSD's host has filled up, or the PG has moved. The data is kept until there is room, unless that
// would block an fsync, a truncation, a revoke or the file's removal.
func (c *Client) keepRefused(fl *flight) bool {
	in := fl.in
	if _, ungranted := fl.granter.(unmetered); ungranted || in.attr.Nlink == 0 && !in.used() {
		return false
	}
	if in.changed.ch == nil {
		fl.awaitedSince = 0
	} else if fl.awaitedSince == 0 {
		fl.awaitedSince = c.now()
	} else if c.now()-fl.awaitedSince > int64(refusalPatience) {
		return false
	}
	in.changed.wake() // who still waits registers again
	c.wb.room.wake()  // a writer may have to be told ENOSPC
	c.wb.refused = append(c.wb.refused, fl)
	return true
}

// landed takes in the end of a flight.
func (c *Client) landed(fl *flight, err error) {
	in, ob := fl.in, fl.ob
	c.noteFence(fl.gen, err)
	dropped := fl.gen != c.gen || in.buf.find(ob.idx) != ob
	if !dropped && err == syscall.ENOSPC && c.keepRefused(fl) {
		return
	}
	fl.granter.Release(&fl.claim)
	if dropped {
		return // of a life that is over: its buffers were dropped
	}
	n := int64(ob.fly.bytes())
	c.wb.sent(ob.flyMemory)
	ob.fly, ob.flyMemory = nil, 0
	c.wb.held -= n
	c.wb.flying -= n
	if err != nil {
		c.dataLost(in, uint64(n), err)
		if err == syscall.ENOSPC {
			c.wb.full = true
		}
	} else {
		c.wb.storedAt = c.now()
	}
	if ob.dirty.oldest() <= in.buf.goal {
		c.launch(in, ob)
	}
	c.bufferShrank(in, ob)
}

// bufferShrank ends a buffer that has become empty, and hands size and times in behind the
// data, if they are due.
func (c *Client) bufferShrank(in *Inode, ob *objBuf) {
	b := in.buf
	if len(ob.dirty) == 0 && ob.fly == nil {
		i, _ := b.at(ob.idx)
		b.objs = slices.Delete(b.objs, i, i+1)
		c.wb.memory -= objectOverhead
	}
	in.changed.wake()
	if len(b.objs) > 0 {
		return
	}
	in.buf = nil
	in.save()
	delete(c.wb.bufs, in)
	c.maybeIdle(in)
	switch {
	case c.inodes[in.ino] != in: // unlinked
	case in.attr.Nlink == 0 && in.flushing > 0: // … and its size was just told
	case in.at.state != sessOpen || in.cap.job || in.cap.id == 0:
	case in.opens.wr == 0:
		c.partWithWriter(in)
	case in.turnIsOver():
		c.endTurn(in)
	case in.dirty && c.now()-in.dirtyAt >= int64(c.cfg.DirtyExpire)/2:
		in.at.sendSoon(c.makeUpdate(in, 0))
	}
}

// partWithWriter hands in what the last writer leaves, and gives up what only a writer needs,
// so that the next open elsewhere finds a file that may be cached and no REVOKE has to ask.
func (c *Client) partWithWriter(in *Inode) {
	if in.opens.wr == 0 && in.nwr == 0 && in.parked == 0 && in.cutting == 0 && in.buf == nil {
		in.giveUp(writeBits)
	}
	c.updateSoon(in)
}

// settleData waits until what is buffered of in now is in the store, or lost. The lock is
// dropped meanwhile.
func (c *Client) settleData(k *Caller, in *Inode) error {
	upTo, size := c.wb.seq, in.attr.Size
	for in.buf != nil && in.buf.holdsUpTo(upTo) {
		if in.buf.goal < upTo {
			c.flushData(in)
		}
		k.why = in.stored()
		if err := c.await(k, in.changed.wait()); err != nil {
			return err
		}
	}
	if b := in.buf; b != nil {
		b.sure, b.insist = max(b.sure, size), true
	}
	return nil
}

// Sync flushes everything this client has and waits until it is durable. What could not be
// written is an error here and on the files.
func (c *Client) Sync(ctx context.Context) error {
	k := &Caller{Cancel: ctx.Done(), Killed: func(uint32) bool { return true }}
	c.mu.Lock()
	defer c.unlockFlush()
	lost := c.wb.losses
	if err := c.acrossEvictions(k, func() error { return c.syncAll(k) }); err != nil {
		return err
	}
	if c.wb.losses > lost {
		return fmt.Errorf("client: sync: some writes are lost: %w", c.wb.lossWhat)
	}
	return nil
}

func (c *Client) syncAll(k *Caller) error {
	for in := range c.wb.bufs {
		c.flushData(in)
	}
	for _, in := range slices.Collect(maps.Keys(c.wb.bufs)) {
		if err := c.settleData(k, in); err != nil {
			return err
		}
	}
	for in := range c.dirty {
		if in.dirty {
			c.update(in, 0)
		}
	}
	if err := c.syncAtimes(k); err != nil {
		return err
	}
	upTo := map[*session]wire.Tid{}
	for _, s := range c.sessions {
		upTo[s] = s.unsafeTid()
	}
	for _, s := range slices.Clone(c.sessions) {
		if err := s.waitSafe(k, upTo[s]); err != nil {
			return err
		}
	}
	return nil
}

// dataLost notes that bytes of in will never reach the store.
func (c *Client) dataLost(in *Inode, n uint64, why error) { c.dataLostAt(in, c.pathHint(in), n, why) }

func (c *Client) dataLostAt(in *Inode, path string, n uint64, why error) {
	c.losses.add(Loss{Path: path, What: lostData, Bytes: n, file: in}, why)
	c.wb.losses++
	c.wb.lossWhat = why
	in.lose(why)
	in.blocks.forget()
	c.log.Error().Err(why).Stringer("ino", in.ino).Str("file", path).Uint64("bytes", n).
		Msg("buffered writes are lost: fsync and close say so")
}

// dropBuffer forgets what is buffered of in, flights included, and returns how much that was.
func (c *Client) dropBuffer(in *Inode) (n int64) {
	if in.buf == nil {
		return 0
	}
	for _, ob := range in.buf.objs {
		f := int64(ob.fly.bytes())
		c.wb.flying -= f
		n += f + int64(ob.bytes)
		c.wb.sent(ob.flyMemory)
		c.wb.memory -= int64(ob.dirty.memory() + objectOverhead)
		in.buf.granter.Release(&ob.claim)
	}
	c.wb.held -= n
	in.buf = nil
	delete(c.wb.bufs, in)
	c.wb.room.wake()
	in.changed.wake()
	return n
}

// discardUnlinked drops what nobody can read any more: the last name is gone, and nobody has
// the file open. It reports whether nothing is on its way either.
func (c *Client) discardUnlinked(in *Inode) bool {
	if in.heldElsewhere {
		if c.flushData(in); in.buf == nil && in.dirty && in.cap.id != 0 {
			c.partWithWriter(in)
		}
		return in.buf == nil
	}
	if in.buf != nil {
		if in.buf.flying() {
			return false // the rank cuts the objects when it hears that we let go: no write may come behind that
		}
		c.dropBuffer(in)
	}
	if in.ahead && in.dirtySet&wire.SetSize != 0 && in.cap.id != 0 {
		c.partWithWriter(in) // it cuts as many as the size says: what has come into the store would stay there for ever
	}
	in.dirty, in.dirtySet, in.late = false, 0, wire.Time{}
	delete(c.dirty, in)
	return true
}

// tickData begins the flushes that are due.
func (c *Client) tickData(now int64) {
	c.wb.outbox, c.wb.refused = append(c.wb.outbox, c.wb.refused...), nil
	for in := range c.wb.bufs {
		if s := in.buf.since; s != 0 && now-s >= int64(c.cfg.DirtyExpire)/2 {
			c.flushData(in)
		}
	}
}

// tickPeriod is how often that is looked at.
func (c *Client) tickPeriod() time.Duration {
	return min(250*time.Millisecond, max(c.cfg.DirtyExpire/4, 5*time.Millisecond))
}

// pathHint is where in was seen last, for people.
func (c *Client) pathHint(in *Inode) string {
	var parts []string
	for n := 0; in != nil && in != c.root && n < 64; n++ {
		if in.name == "" {
			return fmt.Sprintf("?/%s (%v)", strings.Join(parts, "/"), in.ino)
		}
		parts = append([]string{in.name}, parts...)
		in = c.inodes[in.parent]
	}
	return "/" + strings.Join(parts, "/")
}
