package client

import (
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A writer that a stat has paused stores its buffer, and gives up its caps with the flush. The grant
// that ends the pause crosses that flush, and shows the size and time from before the write.
func TestGrantThatCrossesAFlushKeepsTheSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		stat := func(bits caps.Bits, seq uint32) *wire.InodeStat {
			st := shown(fileF)
			st.Attr = wire.Attr{Mode: 0o100644, Nlink: 1, Size: 100, Mtime: wire.Time{Sec: 1}}
			st.Cap = &wire.Cap{ID: 3, Seq: seq, Pending: caps.Pin | bits, MaxSize: 1 << 20}
			return st
		}
		c := w.c
		c.mu.Lock()
		defer c.unlockFlush()
		in := c.applyStat(c.rank0, stat(caps.FileCache|caps.FileBuffer, 1))
		c.ref(in)
		in.attr.Size, in.attr.Mtime, in.dirtySet = 200, wire.Time{Sec: 2}, wire.SetSize|wire.SetMtime
		c.makeDirty(in)
		c.partWithWriter(in)

		c.onCap(c.rank0, &wire.CapGrant{Op: wire.CapGrantOp, Stat: *stat(caps.FileMask, 2)})
		if in.attr.Size != 200 || in.attr.Mtime.Sec != 2 {
			t.Errorf("size %d and mtime %d, want 200 and 2", in.attr.Size, in.attr.Mtime.Sec)
		}
	})
}
