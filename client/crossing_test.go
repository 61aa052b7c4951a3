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
		c.stop()
		defer c.resume()
		in := c.applyStat(0, stat(caps.FileCache|caps.FileBuffer, 1))
		in.Ref()
		in.Attr.Size, in.Attr.Mtime = 200, wire.Time{Sec: 2}
		in.MarkDirty(wire.SetSize)
		c.caps.EndWriting(in)

		c.caps.OnCap(stopped, c.sessions.With(0), &wire.CapGrant{Op: wire.CapGrantOp, Stat: *stat(caps.FileMask, 2)})
		if in.Attr.Size != 200 || in.Attr.Mtime.Sec != 2 {
			t.Errorf("size %d and mtime %d, want 200 and 2", in.Attr.Size, in.Attr.Mtime.Sec)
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
		c.stop()
		in := c.applyStat(0, stat(1, wire.MaskAll))
		in.Ref()
		c.caps.Relinquish(in, caps.FileMask)
		c.applyStat(0, stat(2, hidden))
		c.resume()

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
