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

// A message that crosses the client's giving up of its caps brings them back without the size, and the
// rank does not show a writer its size either.
func TestSoleWriterWithoutASizeCanStat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		stat := func(seq uint32, valid wire.AttrMask) *wire.InodeStat {
			st := shown(fileF)
			st.Valid, st.HasXattrs, st.Attr = valid, true, wire.Attr{Mode: 0o100644, Nlink: 1, Size: 100}
			st.Cap = &wire.Cap{ID: 3, Seq: seq, Pending: caps.Pin | caps.AllShared | caps.FileMask, MaxSize: 1 << 20}
			return st
		}
		const hidden = wire.MaskAll &^ wire.MaskFile
		c := w.c
		c.mu.Lock()
		in := c.applyStat(c.rank0, stat(1, wire.MaskAll))
		c.ref(in)
		c.endTurn(in)
		c.applyStat(c.rank0, stat(2, hidden))
		c.unlockFlush()

		var attr Attr
		done := w.run(func(k *Caller) (err error) { attr, err = c.Getattr(k, fileF); return err })
		w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Target: stat(3, hidden)})
		synctest.Wait()
		if attr.Size != 100 {
			t.Fatalf("the first reply gave a size of %d", attr.Size)
		}
		if err := done(); err != nil {
			t.Error(err)
		}
	})
}
