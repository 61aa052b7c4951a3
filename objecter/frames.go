package objecter

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/msgr"
)

// expand ends a direct read of compressed data. Only the primary can find the shard that has spoilt a
// frame, so it gets such a read.
func (d *directRead) expand(packed []byte) {
	r, table := d.frames, frames.Table(d.frames.Table)
	if table.Check() != nil || r.Off > table.PlainBytes || r.Len > table.PlainBytes-r.Off {
		d.askPrimary()
		return
	}
	plain := msgr.Buffer(int(table.PlainBytes))
	err := table.Expand(plain, packed)
	msgr.Recycle(packed)
	if err != nil {
		msgr.Recycle(plain)
		d.askPrimary()
		return
	}
	d.finish(slices.Delete(plain[:r.Off+r.Len], 0, int(r.Off))) // a pooled buffer must keep its start
}
