package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// A rank cannot know whether a dead client has overwritten data. Where it keeps the mtime, TimeSeq must
// show the doubt, also to a client that has cached the attributes.
func TestDeadWriterLeavesATraceWhereMtimeStays(t *testing.T) {
	for name, x := range map[string]struct {
		mtime  int64
		mapped bool
	}{
		"mtime set to the past":   {mtime: 7},
		"mtime set to the future": {mtime: 1 << 40},
		"mapping without Fw":      {mtime: 7, mapped: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCapWorld(t)
			writer, reader := w.client("writer"), w.client("reader")
			ino := reader.create("f", 0)
			set := wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: wire.Time{Sec: x.mtime}}}
			before := *reader.must(set).Target
			stat := wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskFile}
			writer.openFile(ino, wW)
			if x.mapped {
				w.r.sessions.Get(writer.inst.Nonce).Features |= wire.ClientSnapshots // others do not report mappings
				writer.wants(ino, 0)
				reader.must(stat)
				writer.raw(ino, func(u *wire.CapUpdate) { u.Mapped = true })
				if writer.caps[ino].bits.Has(caps.FileWr) || !reader.caps[ino].bits.Has(caps.FileShared) {
					t.Fatalf("the writer has %v, and the reader %v", writer.caps[ino].bits, reader.caps[ino].bits)
				}
			}
			writer.mute = true
			w.pass(3600e9)
			if w.r.sessions.Evictions() != 1 {
				t.Fatal("the writer was not evicted")
			}
			after := reader.must(stat).Target
			if after.Attr.Mtime != before.Attr.Mtime || after.TimeSeq <= before.TimeSeq || !before.Attr.Ctime.Before(after.Attr.Ctime) {
				t.Errorf("TimeSeq %d and %+v have become %d and %+v", before.TimeSeq, before.Attr, after.TimeSeq, after.Attr)
			}
		})
	}
}
