package osdsim

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// readDirect fetches the ranges that a primary has named. The writer goes on meanwhile, so the shards
// may be replaced or deleted. A holder may fail, but whatever it returns must be of the data as it was.
func (x *codedWriter) readDirect(ranges []wire.ShardRange, data []byte, off, n uint64) {
	w, size, total := x.p.w, uint64(len(data)), uint64(0)
	rest := slices.Clone(data[min(off, size):min(off+n, size)])
	for _, r := range ranges {
		total += r.Len
	}
	if total != uint64(len(rest)) {
		w.fail("EC9: the ranges of %s have %d bytes, and the read has %d", x.name, total, len(rest))
		return
	}
	for _, r := range ranges {
		want := rest[:r.Len]
		rest = rest[r.Len:]
		w.after(w.between(0, []int64{ms, 2 * second}[w.fate.IntN(2)]), func() {
			x.askHolder(x.name, 0, r, func(got []byte) {
				w.res.DirectReads++
				if !slices.Equal(got, want) {
					w.fail("EC9: osd.%d returns other bytes of %s than the object had", r.Holder.ID, x.name)
				}
			})
		})
	}
	leaked := func([]byte) { w.fail("a shard of %s is served for another object, or for a snapshot", x.name) }
	x.askHolder("other", 0, ranges[0], leaked)
	x.askHolder(x.name, 1, ranges[0], leaked)
}

// askHolder asks once, and calls served if the holder returns bytes within a second.
func (x *codedWriter) askHolder(name string, snap wire.SnapID, r wire.ShardRange, served func([]byte)) {
	c := x.c
	if c.w.healed { // the run may end at any time
		return
	}
	c.tid++
	q := &clientOp{tid: c.tid, first: c.m.Epoch, rec: &record{client: c.num, kind: kRead, obj: name}, snap: snap, shard: &r}
	q.result = func(m *wire.OSDReply) {
		if m.Errno == 0 {
			served(m.Ops[0].Data)
		}
	}
	c.open = append(c.open, q)
	c.send(q)
	c.w.after(second, func() { c.open = slices.DeleteFunc(c.open, func(other *clientOp) bool { return other == q }) })
}
