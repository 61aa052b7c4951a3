package coder

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Reads of compressed generations. Frames are expanded outside the core.

// fetchFrames gets a piece for a client, widened to whole frames.
//
// Only whole shards have a checksum in the map. So if the frames are corrupt, it reads those, which
// finds the bad one, decodes it from the others and queues it for rebuilding.
func (c *Coder) fetchFrames(p object.Piece, m *blockmap.Map, then func(object.Piece)) {
	parts := m.Parts(p.Off, p.End)
	expand := func(stored [][]byte, err error, next func(object.Piece)) {
		if partial, ok := errors.AsType[*partialError](err); ok && len(parts) == 1 {
			c.salvage(p, m, partial, next)
			return
		}
		got := p
		got.Err = err
		if err != nil {
			next(got)
			return
		}
		c.Disk.Read(sched.Urgent, func() { got = c.expand(p, m, stored) }, func() {
			if got.Err != nil {
				c.env.Stats.CorruptFrames++
			}
			next(got)
		})
	}
	c.gatherParts(p.Object, m, parts, func(stored [][]byte, err error) {
		expand(c.rules.received(stored), err, func(got object.Piece) {
			if !errors.Is(got.Err, frames.ErrCorrupt) {
				then(got)
				return
			}
			g := &gather{name: p.Object, m: m, wanted: shardsOf(parts), n: m.ShardBytes(), use: wire.ShardForClient}
			c.gather(g, func(shards [][]byte, err error) {
				if err != nil {
					expand(nil, err, then)
				} else {
					expand(cut(shards, parts), nil, then)
				}
			})
		})
	})
}

// gatherParts reads ranges of data shards for a client. A lasting error wins over errAgain.
func (c *Coder) gatherParts(name string, m *blockmap.Map, parts []blockmap.Part, then func([][]byte, error)) {
	stored, left := make([][]byte, len(parts)), len(parts)
	var worst error
	for i, part := range parts {
		g := &gather{name: name, m: m, wanted: []int{part.Shard}, off: part.Off, n: part.Len, use: wire.ShardForClient}
		c.gather(g, func(shards [][]byte, err error) {
			switch {
			case err == nil:
				stored[i] = shards[part.Shard]
			case worst == nil, errors.Is(worst, errAgain), errors.Is(err, object.ErrShardsLost):
				worst = err
			}
			left--
			if left == 0 {
				then(stored, worst)
			}
		})
	}
}

func shardsOf(parts []blockmap.Part) (shards []int) {
	for _, part := range parts {
		shards = append(shards, part.Shard)
	}
	return slices.Compact(shards)
}

// cut takes parts out of whole shards.
func cut(shards [][]byte, parts []blockmap.Part) (stored [][]byte) {
	for _, part := range parts {
		stored = append(stored, shards[part.Shard][part.Off:][:part.Len])
	}
	return stored
}

// expand fills a piece from the bytes of its parts. It runs outside the core.
func (c *Coder) expand(p object.Piece, m *blockmap.Map, stored [][]byte) object.Piece {
	s, packed := m.Frames.Covering(p.Off, p.End), stored[0]
	if len(stored) > 1 {
		packed = slices.Concat(stored...)
	}
	plain := make([]byte, s.Table.PlainBytes)
	p.Off, p.End = s.PlainOff, s.PlainOff+s.Table.PlainBytes
	if p.Err = c.rules.expand(&s.Table, plain, packed); p.Err == nil {
		p.Data = plain
	}
	return p
}

// expandAll is the end of gatherData for a compressed generation. It makes a piece of each segment
// that has coded blocks.
func (c *Coder) expandAll(t *task, m *blockmap.Map, shards [][]byte, then func([]object.Piece)) {
	var pieces []object.Piece
	c.compute(func() {
		for from, to := range segments(m) {
			p := object.Piece{Object: t.name, Generation: m.Generation, Off: from, End: to}
			pieces = append(pieces, c.expand(p, m, cut(shards, m.Parts(from, to))))
		}
	}, func() {
		if slices.ContainsFunc(pieces, func(p object.Piece) bool { return p.Err != nil }) {
			c.env.Stats.CorruptFrames++
			c.abandon(t)
			return
		}
		then(pieces)
	})
}
