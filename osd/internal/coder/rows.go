package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// A row is the block at one offset of every shard. Any K of its blocks give the others, so shards
// with bad blocks in different rows repair each other.

// partialError is the error of a gather of one shard that has got all but some rows.
type partialError struct {
	cause error
	off   uint64 // of data, in the shard
	data  []byte
	lacks lostdata.Ranges
}

func (e *partialError) Error() string { return e.cause.Error() }
func (e *partialError) Unwrap() error { return e.cause }

func (g *gather) hasGaps() bool {
	return slices.ContainsFunc(g.gaps, func(r lostdata.Ranges) bool { return len(r) > 0 })
}

// lacking returns what each shard would lack, if all in no worse a state than the given one arrived.
func (g *gather) lacking(worst sourceState) []lostdata.Ranges {
	lacks := slices.Clone(g.gaps)
	for i := range lacks {
		if len(lacks[i]) == 0 && g.state(i) > worst {
			lacks[i] = lostdata.Between(g.off, g.off+g.n)
		}
	}
	return lacks
}

// undecodable returns the rows in which a wanted shard could then be neither read nor decoded.
func (g *gather) undecodable(worst sourceState) lostdata.Ranges {
	lacks := g.lacking(worst)
	var wanted lostdata.Ranges
	for _, i := range g.wanted {
		wanted = wanted.Union(lacks[i])
	}
	return lostdata.InAtLeast(2, wanted, lostdata.InAtLeast(g.m.M+1, lacks...))
}

// pollRows is poll once fewer than K shards can be expected whole.
func (g *gather) pollRows(waitsFor sourceState, patienceNs int64) {
	lacks := g.undecodable(received)
	helps := func(worst sourceState) bool { return !slices.Equal(g.undecodable(worst), lacks) }
	switch {
	case len(lacks) == 0:
		g.decode(g.rowDecoder(nil))
	case helps(waitsFor) && g.x.age() < patienceNs:
		for i := range g.shards {
			g.ask(i)
		}
	case helps(down):
		g.fail(errAgain)
	case helps(out):
		g.failRows(object.ErrShardsOut, lacks)
	default:
		g.failRows(object.ErrShardsLost, lacks)
	}
}

// rowDecoder returns a job that completes the wanted shards, except for some rows.
func (g *gather) rowDecoder(except lostdata.Ranges) func() error {
	lacks := g.lacking(received)
	return func() error {
		for _, i := range g.wanted {
			if g.shards[i] != nil {
				continue
			}
			g.shards[i] = make([]byte, g.n)
			for at, end := g.off, g.off+g.n; at < end; {
				n := min(object.BlockBytes-at%object.BlockBytes, end-at)
				row := g.row(lacks, at, n)
				if row[i] == nil && !except.Touches(at, n) {
					if err := g.m.Code().Rebuild(row, []int{i}); err != nil {
						return err
					}
				}
				copy(g.shards[i][at-g.off:], row[i])
				at += n
			}
		}
		return nil
	}
}

// row returns n bytes of each shard that has them.
func (g *gather) row(lacks []lostdata.Ranges, off, n uint64) [][]byte {
	row := make([][]byte, len(g.calls))
	for i, k := range g.calls {
		if !lacks[i].Touches(off, n) {
			row[i] = k.data[off-g.off:][:n]
		}
	}
	return row
}

// failRows is fail, but a client's read of one shard gets the other rows, in a partialError.
func (g *gather) failRows(cause error, lacks lostdata.Ranges) {
	if g.use != wire.ShardForClient || len(g.wanted) > 1 {
		g.fail(cause)
		return
	}
	g.x.close()
	decode := g.rowDecoder(lacks)
	var err error
	g.c.Disk.Read(sched.Urgent, func() { err = decode() }, func() {
		if err == nil {
			err = &partialError{cause: cause, off: g.off, data: g.shards[g.wanted[0]], lacks: lacks}
		}
		g.fail(err)
	})
}

// salvage fills a piece that lies in one shard with the blocks or frames that a gather has got.
func (c *Coder) salvage(p object.Piece, m *blockmap.Map, got *partialError, then func(object.Piece)) {
	c.Disk.Read(sched.Urgent, func() {
		p.Err = got.cause
		p.Data = make([]byte, p.End-p.Off)
		for from, to := range m.Units(p.Off, p.End) {
			part := m.Parts(from, to)[0]
			if got.lacks.Touches(part.Off, part.Len) {
				p.Lacks = append(p.Lacks, lostdata.Between(from, to)...)
				continue
			}
			unit := object.Piece{Off: from, End: to, Data: got.data[part.Off-got.off:][:part.Len]}
			if m.Compressed() {
				unit = c.expand(unit, m, [][]byte{unit.Data})
			}
			if unit.Err != nil {
				p.Data, p.Err = nil, unit.Err
				return
			}
			copy(p.Data[from-p.Off:to-p.Off], unit.Data[from-unit.Off:])
		}
		p.Lacks = p.Lacks.Union(nil)
	}, func() { then(p) })
}
