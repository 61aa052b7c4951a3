package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/shards"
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

// dequeued deletes the shards that an operation has stored in vain, and frees its room.
func (q *op) dequeued() {
	q.cancelTicket()
	if q.direct != nil {
		q.direct.Cancel()
	}
}

// referToHolders answers a read of coded bytes with their places, if it can. Shards never change, so
// the read takes place now, however late the client fetches them.
func (p *pg) referToHolders(q *op, x *object.Result) bool {
	m := q.msg
	if m.Flags&wire.OSDLocate == 0 || m.Snap != 0 || len(m.Ops) != 1 || m.Ops[0].Kind != wire.ObjRead {
		return false
	}
	ranges, packed := p.coder.Locate(m.Object, m.Ops[0].Off, m.Ops[0].Len)
	if ranges == nil || packed != nil && m.Flags&wire.OSDLocateFrames == 0 {
		return false
	}
	p.o.reply(q, &wire.OSDReply{Version: x.Before.Version, Shards: ranges, Frames: packed})
	p.readDone(q)
	return true
}

// readShard serves a client as a holder. The shard's name begins with the object's, for which the
// ticket was checked. A ticket for a snapshot must not reach later data, so it reaches no shard.
func (o *OSD) readShard(q *op) {
	m := q.msg
	switch {
	case o.env.Map.IsBlocklisted(q.inst):
		o.reply(q, &wire.OSDReply{Status: wire.OSDBlocklisted})
	case m.Snap != 0 || len(m.Ops) != 0 || len(m.Object) > wire.MaxObjName:
		o.reply(q, &wire.OSDReply{Errno: object.EINVAL})
	default:
		o.holder.ReadDirect(wire.ObjectID{Pool: m.PG.Pool, Name: m.Object}, *m.Shard, func(b shards.Bytes) {
			if b.Status != wire.ShardOK {
				o.reply(q, &wire.OSDReply{Errno: object.EIO})
				return
			}
			o.env.Stats.DirectReads++
			o.reply(q, &wire.OSDReply{Ops: []wire.ObjResult{{DataLen: uint32(len(b.Data))}}}, b.Data)
			r := &o.eff.Replies[len(o.eff.Replies)-1]
			r.Own, r.Summed, r.CRC = !b.Shared, !b.Shared, b.CRC // the shell recycles summed data too
		})
	}
}
