package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// Direct writes and reads of erasure-coded objects (docs/internals/erasure.md).

// replacesData reports whether the data of a vector is all that an object of some size has afterwards.
func replacesData(ops []wire.ObjOp, size uint64) bool {
	if len(ops) == 1 && ops[0].Kind == wire.ObjWriteFull {
		return true
	}
	end := uint64(0)
	for i := range ops {
		if ops[i].Kind != wire.ObjWrite || ops[i].Off != end {
			return false
		}
		end += uint64(len(ops[i].Data))
	}
	return end >= size
}

// encodeDirectly returns the block map to log in place of a write's data, if any. It reports false
// while the shards are being stored. The write stays at the front of its object's queue meanwhile.
func (p *pg) encodeDirectly(q *op, x *object.Result) (*blockmap.Map, bool) {
	if q.direct == nil && !p.coder.WantsDirect(uint64(len(q.data))) || x.Errno != 0 || !replacesData(q.msg.Ops, x.Before.Size) {
		return nil, true
	}
	if q.direct == nil {
		q.direct = p.coder.WriteDirect(q.msg.Object, q.data, p.runParked)
	}
	if q.direct.Storing() {
		q.why, q.data = whyShards, nil // messages to holders refer to the buffer, so the log must not free it
		return nil, false
	}
	return q.direct.Map(), true
}

// withoutData turns steps that replace an object's data into steps that leave a hole of that size.
func withoutData(muts []wire.ObjOp, size uint64) []wire.ObjOp {
	muts = slices.DeleteFunc(slices.Clone(muts), func(m wire.ObjOp) bool { return m.Kind == wire.ObjWrite || m.Kind == wire.ObjTruncate })
	return append(muts, wire.ObjOp{Kind: wire.ObjTruncate}, wire.ObjOp{Kind: wire.ObjTruncate, Off: size})
}

// installDirect adds the result of encodeDirectly to a write that is about to be logged.
func (p *pg) installDirect(q *op, x *object.Result, m *blockmap.Map) {
	switch {
	case q.direct == nil || x.Errno != 0:
	case m == nil:
		p.o.env.Stats.DirectFallbacks++
	default:
		x.Muts = append(x.Muts, m.Step())
		q.direct.Logged()
		p.o.env.Stats.DirectWrites++
	}
}

// dequeued deletes the shards that an operation has stored in vain.
func (q *op) dequeued() {
	if q.direct != nil {
		q.direct.Cancel()
	}
}
