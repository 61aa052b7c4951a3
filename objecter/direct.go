package objecter

import (
	"errors"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// The primary may answer a large read of erasure-coded data with ranges of shards. Each range then
// becomes an operation for its holder. If any of them fails, the primary is asked for all the bytes,
// so a result never mixes two versions of the object.

// silentHolderPause is how long a holder that has not answered in time is left to the primaries.
const silentHolderPause = 2 * time.Second

var errNoHolder = errors.New("objecter: the holder of a shard cannot be reached")

// directRead collects the ranges of one read. Objecter.mu guards parts and left.
type directRead struct {
	o       *Objecter
	read    *op // that the primary has answered
	version wire.Version
	frames  *wire.FrameRange // nil unless the parts are compressed
	parts   [][]byte         // nil for those that have failed
	left    int
}

// locateFlags tells an OSD how it may refer a read to the holders. Caller holds mu.
func (o *Objecter) locateFlags(q *op) wire.OSDOpFlags {
	coding := o.m.Pools[q.obj.Pool].Coding
	switch {
	case !q.spread || len(q.ops) != 1 || !coding.Used():
		return 0
	case q.atMember && !coding.Copies():
		return 0
	case coding.Compression == clustermap.NeverCompressed:
		return wire.OSDLocate
	}
	return wire.OSDLocate | wire.OSDLocateFrames
}

// readDirect fetches the ranges of a reply, and ends q. No lock may be held.
func (o *Objecter) readDirect(q *op, reply *wire.OSDReply) {
	d := &directRead{o: o, read: q, version: reply.Version, frames: reply.Frames,
		parts: make([][]byte, len(reply.Shards)), left: len(reply.Shards)}
	for i, r := range reply.Shards {
		part := newOp(q.obj, nil, q.opt, func(res Result, err error) {
			if err != nil || res.Errno != 0 || len(res.Ops) != 1 || uint64(len(res.Ops[0].Data)) != r.Len {
				d.arrived(i, nil) // an error that lasts comes back from the primary
			} else {
				d.arrived(i, res.Ops[0].Data)
			}
		})
		part.shard, part.spread, part.bytes = &r, true, int(r.Len)
		o.start(part)
	}
}

// holderLine is that for a range of a shard, or nil if the operation is to fail. Caller holds mu.
func (o *Objecter) holderLine(q *op) *line {
	if !q.spread || !o.m.IsUp(q.shard.Holder) {
		return nil
	}
	return o.readyLine(o.m.OSDs[q.shard.Holder.ID])
}

// stranded reports whether q is for a holder that cannot be asked.
func (q *op) stranded() bool { return q.shard != nil && q.line == nil }

func (d *directRead) arrived(i int, data []byte) {
	o := d.o
	o.mu.Lock()
	d.parts[i] = data
	d.left--
	last := d.left == 0
	o.mu.Unlock()
	switch {
	case !last:
	case slices.ContainsFunc(d.parts, func(part []byte) bool { return part == nil }):
		d.askPrimary()
	case d.frames != nil:
		go d.expand(join(d.parts)) // not on the goroutine that reads the connection
	default:
		d.finish(join(d.parts))
	}
}

func (d *directRead) askPrimary() {
	q := d.read
	d.o.start(newOp(q.obj, slices.Clone(q.ops), q.opt, q.done))
}

func (d *directRead) finish(data []byte) {
	d.read.done(Result{Version: d.version, Ops: []wire.ObjResult{{Data: data, DataLen: uint32(len(data))}}}, nil)
}

// join turns pooled buffers into one.
func join(parts [][]byte) []byte {
	if len(parts) == 1 {
		return parts[0]
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	all := msgr.Buffer(size)[:0]
	for _, part := range parts {
		all = append(all, part...)
		msgr.Recycle(part)
	}
	return all
}
