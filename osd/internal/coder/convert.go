package coder

import (
	"errors"
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// decodeEntryBytes is about the most data in one log entry of a decoding.
const decodeEntryBytes = 2 << 20

// segments yields those that have coded blocks.
func segments(m *blockmap.Map) iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		var from, to uint64
		for off := range m.Runs(0, m.Size) {
			if off < to {
				continue
			}
			from, to = m.Segment(off)
			if !yield(from, to) {
				return
			}
		}
	}
}

// gatherData gets the plain bytes of the segments that have coded blocks. The map may be nil. If that
// fails, it abandons the task.
func (c *Coder) gatherData(t *task, m *blockmap.Map, then func([]object.Piece)) {
	if m == nil {
		then(nil)
		return
	}
	n := m.ShardBytes()
	g := &gather{name: t.name, m: m, n: n, use: wire.ShardForCopy}
	for from, to := range segments(m) {
		g.wanted = append(g.wanted, shardsOf(m.Parts(from, to))...)
	}
	g.wanted = slices.Compact(g.wanted)
	c.gather(g, func(shards [][]byte, err error) {
		if err != nil {
			c.abandon(t)
			return
		}
		if m.Compressed() {
			c.expandAll(t, m, shards, then)
			return
		}
		var pieces []object.Piece
		for _, i := range g.wanted {
			off := uint64(i) * n
			pieces = append(pieces, object.Piece{Object: t.name, Generation: m.Generation, Off: off, End: off + n, Data: shards[i]})
		}
		then(pieces)
	})
}

// unchanged reports whether an object still exists, and is as it was.
func (c *Coder) unchanged(name string, was object.Stat) bool {
	st, exists := c.Objects.Stat(name)
	return exists && c.rules.sameVersion(st, was)
}

// encodingTarget is how a task will store an object. The pool's settings may change during the task.
type encodingTarget struct {
	code    erasure.Code
	holders []wire.Member
	tried   bool // to compress it
}

func (c *Coder) newTarget() *encodingTarget {
	return &encodingTarget{code: c.code(), holders: c.nextHolders()}
}

// encode makes a new generation of an object's local and coded blocks.
func (c *Coder) encode(t *task, s objectState) {
	target := c.newTarget()
	c.gatherData(t, s.blocks, func(pieces []object.Piece) { c.encodePlain(t, s, pieces, target) })
}

func (c *Coder) encodePlain(t *task, s objectState, pieces []object.Piece, target *encodingTarget) {
	view := c.Objects.View(pieces)
	var extents []wire.Extent
	var readErr error
	e := &encoding{shared: c.Shared}
	c.Disk.Read(sched.Coding, func() {
		data := e.buffer(paddedBytes(target.code, s.Size))
		clear(data) // for holes and padding
		if extents, readErr = view.Objects.ReadAll(t.name, data[:s.Size]); readErr == nil {
			e.encode(target.code, data)
		}
	}, func() {
		must.NoErr(e.err, "%v: encode %q", c.Set, t.name)
		if c.wasRead(t, s.Stat, view, readErr) {
			m := blockmap.New(c.newID(), target.code, s.Size, extents)
			m.Tried = target.tried
			c.store(t, s.Stat, m, target.holders, e)
		}
	})
}

// wasRead reports whether a job has read the object as it still is. Otherwise it ends the task.
func (c *Coder) wasRead(t *task, was object.Stat, view *object.View, readErr error) bool {
	if !c.unchanged(t.name, was) { // the write has queued it again
		c.finish(t)
		return false
	}
	if readErr != nil && view.Err == nil && !c.Busy(t.name) {
		c.Repair(t.name)
	}
	if errors.Join(readErr, view.Err) != nil || len(view.Needs) > 0 {
		c.abandon(t)
		return false
	}
	return true
}

// store puts the shards of a new generation, and installs its map.
func (c *Coder) store(t *task, was object.Stat, m *blockmap.Map, holders []wire.Member, e *encoding) {
	for i, holder := range holders {
		m.Shards = append(m.Shards, blockmap.Shard{Holder: holder, ID: c.newID(), CRC: e.crcs[i]})
	}
	d := delivery{shards: m.Shards, data: e.shards, buffers: e.buffers, noRoom: &c.encodingPause,
		fillLimit: func(holder wire.OSDID) uint8 { return c.encodingLimit(holder, was, m) }}
	isStaged := reachesNewHolder(c.stateOf(t.name).blocks, m)
	if isStaged { // it frees nothing until it is read back
		d.fillLimit = func(wire.OSDID) uint8 { return wire.BackgroundFillPct }
	}
	c.put(t, d, func() {
		c.encodingPause = backoff{}
		if isStaged {
			c.stage(t, &staged{name: t.name, recoding: &recoding{was, m}, walk: t.walk})
			return
		}
		c.whenAllowed(t, func() bool { return c.install(t, was, m) })
	})
}

// install logs the entry that frees the local blocks (EC3). Work on layers reads outside the core,
// so it must not be under way.
func (c *Coder) install(t *task, was object.Stat, m *blockmap.Map) (done bool) {
	if !c.unchanged(t.name, was) {
		return true
	}
	if !c.Quiet(t.name) {
		return false
	}
	c.log(t, wire.ObjOp{Kind: wire.ObjTruncate}, wire.ObjOp{Kind: wire.ObjTruncate, Off: m.Size}, m.Step())
	return true
}

// decode makes the coded blocks of an object local again. Writes may go on meanwhile, because it
// takes only the blocks that are still coded at the end.
func (c *Coder) decode(t *task, old *blockmap.Map) {
	c.gatherData(t, old, func(pieces []object.Piece) {
		c.whenAllowed(t, func() bool {
			m := c.stateOf(t.name).blocks
			switch {
			case m == nil || m.Generation != old.Generation:
			case !c.HasRoom(2 * m.Bytes()):
				c.retry(t)
			case !c.Quiet(t.name):
				return false
			default:
				c.logBlocks(t, m, pieces)
			}
			return true
		})
	})
}

func (c *Coder) logBlocks(t *task, m *blockmap.Map, pieces []object.Piece) {
	var writes []wire.ObjOp
	left, size := m, uint64(0)
	flush := func() {
		writes, left = left.Apply(writes, nil) // whole blocks need no reader
		c.log(t, writes...)
		writes, size = nil, 0
	}
	for _, p := range pieces {
		for from, to := range m.Runs(p.Off, p.End) {
			for ; from < to; from += decodeEntryBytes {
				data := p.Data[from-p.Off : min(to, from+decodeEntryBytes)-p.Off]
				writes = append(writes, wire.ObjOp{Kind: wire.ObjWrite, Off: from, Data: data, DataLen: uint32(len(data))})
				if size += uint64(len(data)); size >= decodeEntryBytes {
					flush()
				}
			}
		}
	}
	if len(writes) > 0 {
		flush()
	}
}
