package coder

import (
	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// framesPerJob take a few milliseconds. Between two jobs the scheduler can make way for clients.
const framesPerJob = 8

// compression is a task's attempt to compress an object.
//
//	sample ──▶ read ──▶ pack ──▶ encode and verify ──▶ store
//	   └─────────────────┴─────────────┴──▶ giveUp: note the attempt, and keep or make it plain
type compression struct {
	c      *Coder
	t      *task
	was    objectState
	costs  erasure.Costs
	target *encodingTarget
	pieces []object.Piece // of the present generation

	e       *encoding
	plain   []byte
	room    []byte // for the packed bytes and their padding
	extents []wire.Extent
	packer  *frames.Packer
}

// compute runs work that needs the CPU and no disk.
func (c *Coder) compute(work, then func()) {
	c.Disk.Read(sched.Compression, func() {
		c.Shared.Computing()
		work()
	}, then)
}

// compress is encode for a pool with compression.
func (c *Coder) compress(t *task, s objectState) {
	x := &compression{c: c, t: t, was: s, costs: c.costs(), target: c.newTarget(), e: &encoding{shared: c.Shared}}
	c.gatherData(t, s.blocks, func(pieces []object.Piece) {
		x.pieces = pieces
		x.read()
	})
}

// read reads the whole object only if samples of it shrink, or if it has shrunk before.
func (x *compression) read() {
	c, size := x.c, x.was.Size
	view := c.Objects.View(x.pieces)
	promising := x.was.blocks.Compressed()
	var err error
	c.Disk.Read(sched.Coding, func() {
		if !promising {
			c.Objects.Prefetch(x.t.name)
			promising, err = frames.Promising(size, func(off uint64, dst []byte) error {
				return view.Objects.ReadAt(x.t.name, off, dst)
			})
		}
		if promising {
			x.plain = x.e.buffer(int(size))
			clear(x.plain) // for holes
			x.extents, err = view.Objects.ReadAll(x.t.name, x.plain)
			x.room = x.e.buffer(paddedBytes(x.costs.Code, size))
			x.packer = frames.NewPacker(x.plain, x.room, c.Shared.FrameBytes)
		}
	}, func() {
		switch {
		case !c.wasRead(x.t, x.was.Stat, view, err):
		case promising:
			x.pack()
		default:
			x.giveUp()
		}
	})
}

func paddedBytes(code erasure.Code, n uint64) int { return code.K * int(code.ShardBytes(n)) }

func (x *compression) pack() {
	c := x.c
	c.compute(func() { x.packer.Pack(framesPerJob) }, func() {
		switch {
		case !c.unchanged(x.t.name, x.was.Stat): // the write has queued it again
			c.finish(x.t)
		case x.packer.Done():
			x.encode()
		default:
			x.pack()
		}
	})
}

// encode verifies the frames after the shards have their checksums, so that no change of the bytes
// can fall between the two (CP1). Frames that are wrong cost only the saving.
func (x *compression) encode() {
	c := x.c
	table, packed := x.packer.Result()
	m := blockmap.New(c.newID(), x.costs.Code, x.was.Size, x.extents)
	m.Frames = table
	if !c.rules.pays(x.costs, m.Size, m.Bytes(), uint64(len(packed))) {
		x.giveUp()
		return
	}
	var wrong error
	c.compute(func() {
		padded := x.room[:paddedBytes(x.costs.Code, uint64(len(packed)))]
		clear(padded[len(packed):])
		c.rules.packed(packed)
		x.e.encode(x.costs.Code, padded)
		wrong = c.rules.verify(table, x.plain, packed)
	}, func() {
		must.NoErr(x.e.err, "%v: encode %q", c.Set, x.t.name)
		if wrong != nil {
			c.env.Stats.CorruptFrames++
			x.giveUp()
			return
		}
		c.env.Stats.Compressed++
		c.store(x.t, x.was.Stat, m, x.target.holders, x.e)
	})
}

// giveUp leaves the object as it would be without compression, with a note of the attempt (CP5).
func (x *compression) giveUp() {
	c, m := x.c, x.was.blocks
	c.env.Stats.Incompressible++
	for _, b := range x.e.buffers {
		c.env.Out.Free(b)
	}
	switch {
	case m != nil && !x.was.stale:
		x.whenUnchanged(func() {
			m.Tried = true
			c.log(x.t, m.Step())
		})
	case x.costs.CodingSaves(x.was.Size, x.was.data):
		x.target.tried = true
		c.encodePlain(x.t, x.was, x.pieces, x.target)
	default:
		x.whenUnchanged(x.keepReplicated)
	}
}

// whenUnchanged ends the task with log, unless the object is written first.
func (x *compression) whenUnchanged(log func()) {
	c, name := x.c, x.t.name
	c.whenAllowed(x.t, func() bool {
		if !c.unchanged(name, x.was.Stat) {
			return true
		}
		quiet := c.Quiet(name)
		if quiet {
			log()
		}
		return quiet
	})
}

func (x *compression) keepReplicated() {
	c := x.c
	if m := x.was.blocks; m != nil {
		if c.obstacle(decode) != "" || !c.HasRoom(2*m.Bytes()) {
			c.retry(x.t)
			return
		}
		c.logBlocks(x.t, m, x.pieces)
	}
	c.log(x.t, blockmap.TriedStep(c.NextVersion()))
}

// compressionSaving is how much more room an object's coded blocks would take without compression.
func (c *Coder) compressionSaving(m *blockmap.Map) uint64 {
	if !m.Compressed() {
		return 0
	}
	costs := erasure.Costs{Code: m.Code(), Replicas: c.basis.replicas}
	now := costs.Shards(m.StoredBytes())
	return max(costs.Plain(m.Size, m.Bytes()), now) - now
}

// Compressed returns the PG's data that is stored compressed, and the room that this saves.
func (c *Coder) Compressed() (bytes, saved uint64) {
	return uint64(c.tally.compressedBytes), uint64(c.tally.compressionSaving)
}
