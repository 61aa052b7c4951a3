package blockmap

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Reader returns the bytes of the generation in [off, end), which lies within one block.
type Reader func(off, end uint64) []byte

// Apply adapts the steps of one log entry to an object with this map. A block that they touch stops
// being coded. If they change only a part of it, a step that writes the whole block comes first.
//
// It returns the steps to log, and the map afterwards, which is nil if nothing stays coded.
func (m *Map) Apply(muts []wire.ObjOp, read Reader) ([]wire.ObjOp, *Map) {
	if slices.ContainsFunc(muts, func(op wire.ObjOp) bool { return op.Kind == wire.ObjRemove }) {
		return muts, nil // the map goes with all that precedes the removal
	}
	next := *m
	next.Blocks = slices.Clone(m.Blocks)
	var steps []wire.ObjOp
	for _, op := range muts {
		off, end := m.changedBy(&op)
		for block := off / blockBytes; off < end && block*blockBytes < min(end, m.Size); block++ {
			if !next.coded(block) {
				continue
			}
			if from, to := block*blockBytes, min((block+1)*blockBytes, m.Size); off > from || end < to {
				steps = append(steps, wire.ObjOp{Kind: wire.ObjWrite, Off: from, Data: read(from, to), DataLen: uint32(to - from)})
			}
			next.Blocks[block/8] &^= 1 << (block % 8)
		}
		steps = append(steps, op)
	}
	switch next.Bytes() {
	case m.Bytes():
		return muts, m
	case 0:
		return append(steps, next.Step()), nil
	}
	return append(steps, next.Step()), &next
}

// changedBy returns the range that a step changes. Coded blocks have only zeros beyond Size, so a
// step that clears bytes there changes nothing.
func (m *Map) changedBy(op *wire.ObjOp) (off, end uint64) {
	switch op.Kind {
	case wire.ObjWrite:
		return op.Off, op.Off + uint64(len(op.Data))
	case wire.ObjDamage:
		return op.Off, op.Off + op.Len
	case wire.ObjZero:
		return op.Off, min(op.Off+op.Len, m.Size)
	case wire.ObjTruncate:
		return op.Off, m.Size
	default:
		return 0, 0
	}
}
