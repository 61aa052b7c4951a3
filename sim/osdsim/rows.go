package osdsim

import (
	"bytes"
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

const (
	rowObjects = 2
	rowBlocks  = 12 // of each; every K divides it
)

// rowObject is a coded object that is written once. Single blocks of its shards rot on any disk. Only an
// injected fault may leave a data block unreadable in a row with fewer than K good blocks.
type rowObject struct {
	*codedWriter
	lost [rowBlocks]bool // by such a fault
}

func (p *codedPool) addRowObjects() {
	w := p.w
	for i := range rowObjects {
		c := w.addClient(90 + i)
		c.stop = true
		c.pool = p.id
		c.slow = 5 * ms
		x := &rowObject{codedWriter: &codedWriter{p: p, c: c, name: fmt.Sprint(ledgerPrefix, ".rows", i)}}
		p.rowObjects = append(p.rowObjects, x)
		p.writers = append(p.writers, x.codedWriter)
		w.after(second, x.begin)
	}
}

// begin writes the object once its client knows the pool.
func (x *rowObject) begin() {
	if _, made := x.c.m.PGs[wire.PGID{Pool: x.p.id}]; !made {
		x.p.w.after(100*ms, x.begin)
		return
	}
	x.change(x.use, wire.ObjOp{Kind: wire.ObjWriteFull, Data: x.bytes(rowBlocks * blockBytes)})
}

// use rots one block of a shard, or reads one of the object.
func (x *rowObject) use() {
	w := x.p.w
	if w.healed {
		return
	}
	again := func() { w.after(w.fate.Int64N(second), x.use) }
	m := x.p.current[x.name].blockMap
	if m == nil || w.fate.IntN(4) == 0 {
		x.readBlock(w.fate.IntN(rowBlocks), again)
		return
	}
	shard, row := w.fate.IntN(len(m.Shards)), w.fate.IntN(m.rows())
	n := w.nodes[m.Shards[shard].Holder.ID]
	w.log("row %d of shard %d of %s rots on osd.%d", row, shard, x.name, n.id)
	n.store.DamageAt(x.p.shardPG(), m.names(x.name)[shard], uint64(row)*blockBytes, blockBytes)
	w.res.RotRows++
	x.p.writeOffRows()
	again()
}

func (p *codedPool) shardPG() wire.PGID { return wire.PGID{Pool: p.id | shardPool} }

// call runs one step, whatever its errno.
func (x *rowObject) call(what kind, step wire.ObjOp, then func(*wire.OSDReply)) {
	c := x.c
	c.tid++
	c.submit(&clientOp{tid: c.tid, first: c.m.Epoch, rec: &record{client: c.num, kind: what, obj: x.name},
		ops: []wire.ObjOp{step}, result: then})
}

func (x *rowObject) readBlock(block int, then func()) {
	w, off := x.p.w, block*blockBytes
	duringFaults := !w.healed
	x.call(kRead, wire.ObjOp{Kind: wire.ObjRead, Off: uint64(off), Len: blockBytes}, func(m *wire.OSDReply) {
		switch {
		case m.Errno == eio && (x.lost[block] || duringFaults && x.p.wasOut):
		case m.Errno == 0 && x.lost[block] && w.healed: // checkAccepted judges it
		case m.Errno != 0 || !bytes.Equal(m.Ops[0].Data, x.data[off:off+blockBytes]):
			w.fail("ledger: block %d of %s can be decoded, and is not read: errno %d", block, x.name, m.Errno)
		}
		then()
	})
}

// rows is the number of blocks in each shard of a row object.
func (m *blockMap) rows() int {
	if m.Frames == nil {
		return rowBlocks / m.K
	}
	_, packed := packedLengths(m.Frames)
	return (packed + m.K*blockBytes - 1) / (m.K * blockBytes)
}

// blocksIn lists the object's blocks that need a block of the data shards: that one, or those of each
// frame that touches it.
func (m *blockMap) blocksIn(stored int) (blocks []int) {
	if m.Frames == nil {
		return []int{stored}
	}
	const perFrame = frameBytes / blockBytes
	lengths, _ := packedLengths(m.Frames)
	at := 0
	for frame, n := range lengths {
		for i := 0; i < perFrame && at < (stored+1)*blockBytes && stored*blockBytes < at+n; i++ {
			blocks = append(blocks, frame*perFrame+i)
		}
		at += n
	}
	return blocks
}

// unreadable lists the data blocks that the shards of the committed map cannot give.
func (x *rowObject) unreadable() (blocks []int) {
	m := x.p.current[x.name].blockMap
	if m == nil {
		return nil
	}
	names, rows := m.names(x.name), m.rows()
	for row := range rows {
		var bad []int
		for shard, s := range m.Shards {
			store := x.p.w.nodes[s.Holder.ID].store
			if n, err := store.Read(x.p.shardPG(), names[shard], uint64(row)*blockBytes, make([]byte, 1)); n == 0 || err != nil {
				bad = append(bad, shard)
			}
		}
		for _, shard := range bad {
			if len(bad) > m.M && shard < m.K {
				blocks = append(blocks, m.blocksIn(shard*rows+row)...)
			}
		}
	}
	return blocks
}

// writeOffRows follows a fault that may have taken blocks of shards. The pool may be nil.
func (p *codedPool) writeOffRows() {
	for i := 0; p != nil && i < len(p.rowObjects); i++ {
		x := p.rowObjects[i]
		for _, block := range x.unreadable() {
			x.lost[block] = true
		}
	}
}

// checkRows follows whatever an OSD has made durable. The pool may be nil.
func (p *codedPool) checkRows(n *node) {
	for i := 0; p != nil && i < len(p.rowObjects); i++ {
		x := p.rowObjects[i]
		for _, block := range x.unreadable() {
			if !x.lost[block] {
				p.w.fail("ledger: after a transaction of osd.%d, block %d of %s cannot be decoded", n.id, block, x.name)
			}
		}
	}
}

// await runs the world until an operation is done.
func (w *World) await(what string, begin func(done func())) {
	done := false
	begin(func() { done = true })
	for i := 0; i < 600 && !done && w.err == nil; i++ {
		w.runFor(100 * ms)
	}
	if !done {
		w.fail("L1: %s is not answered\n%s", what, w.states())
	}
}

// acceptLosses is what an operator does after the faults. It may cost only the blocks that they took.
// A new primary knows no bad block of a shard before it has met it (erasure.md), so it may take more rounds.
func (x *rowObject) acceptLosses() {
	w := x.p.w
	var whole *wire.OSDReply
	for round := 0; round < 3 && w.err == nil && (whole == nil || whole.Errno == eio); round++ {
		for block := range rowBlocks {
			w.await("a read of "+x.name, func(done func()) { x.readBlock(block, done) })
		}
		if m := x.callAndWait(kWrite, wire.ObjOp{Kind: wire.ObjAcceptLoss}); m != nil && m.Errno != 0 {
			w.fail("ledger: the acceptance for %s fails with errno %d", x.name, m.Errno)
		}
		whole = x.callAndWait(kRead, wire.ObjOp{Kind: wire.ObjRead, Len: rowBlocks * blockBytes})
	}
	if w.err == nil {
		x.checkAccepted(whole)
	}
}

// callAndWait returns nil if the run has failed.
func (x *rowObject) callAndWait(what kind, step wire.ObjOp) (reply *wire.OSDReply) {
	x.p.w.await("an operation on "+x.name, func(done func()) {
		x.call(what, step, func(m *wire.OSDReply) {
			reply = m
			done()
		})
	})
	return reply
}

// checkAccepted takes the zeros of lost blocks into the model, and compares the rest.
func (x *rowObject) checkAccepted(m *wire.OSDReply) {
	w := x.p.w
	if m.Errno != 0 || len(m.Ops[0].Data) != len(x.data) {
		w.fail("ledger: after the acceptance, the read of %s has errno %d", x.name, m.Errno)
		return
	}
	for block, lost := range x.lost {
		got, want := m.Ops[0].Data[block*blockBytes:][:blockBytes], x.data[block*blockBytes:][:blockBytes]
		if lost && !bytes.Equal(got, want) {
			clear(want)
			w.res.LostRows++
		}
		if !bytes.Equal(got, want) {
			w.fail("ledger: the acceptance has changed block %d of %s", block, x.name)
		}
	}
}
