package mds

import (
	"fmt"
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
			set := wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetSize | wire.SetMtime,
				Attr: wire.SetAttr{Size: 1, Mtime: wire.Time{Sec: x.mtime}}}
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

// trimJournal writes everything to its object and drops all segments but a new one.
func (w *capWorld) trimJournal() {
	w.r.newSegment()
	w.r.log.ExpireBefore(w.r.log.End())
	w.pass(100e6)
	if w.r.log.Segments() != 1 {
		w.t.Fatalf("the journal has %d segments", w.r.log.Segments())
	}
}

// An fsync leaves the size to the probe. The first use of the size after a crash of both writer and
// rank must have it, although no journal entry names the file any more.
func TestFirstUseOfASizeWaitsForItsProbe(t *testing.T) {
	const synced = 2000
	uses := map[string]func(c *capClient, dir, ino wire.Ino) string{
		"statistics": func(c *capClient, dir, _ wire.Ino) string {
			return string(c.must(wire.Request{Op: wire.OpGetvxattr, Ino: dir, Xname: "ceph.dir.rbytes"}).Value)
		},
		"open": func(c *capClient, _, ino wire.Ino) string { return fmt.Sprint(c.openFile(ino, wR).Target.Attr.Size) },
	}
	for _, history := range []string{"open", "reopened", "two failovers", "unlisted"} {
		for name, use := range uses {
			if history == "unlisted" && name == "statistics" {
				continue // version 0.4.0 has left no trace of the file
			}
			w := newCapWorld(t)
			writer := w.client("writer")
			dir := writer.must(wire.Request{Op: wire.OpMkdir, Ino: wire.RootIno, Name: "d"}).Target.Ino
			ino := writer.must(wire.Request{Op: wire.OpCreate, Ino: dir, Name: "f", Want: wW}).Target.Ino
			writer.write(ino, synced)
			delete(writer.dirty, ino)
			if history == "reopened" || history == "unlisted" {
				writer.answer(ino, writer.caps[ino], caps.Pin)
			}
			w.pass(10e9)
			if history == "open" || history == "two failovers" {
				writer.openFile(ino, wW)
			}
			w.trimJournal()
			if history == "reopened" {
				writer.openFile(ino, wW)
			}
			writer.deaf = true
			w.boot(false, 6)
			if history == "two failovers" {
				w.trimJournal()
				w.boot(false, 7)
			}
			w.pass(40e9)
			if got := use(w.client("reader"), dir, ino); got != fmt.Sprint(synced) {
				t.Errorf("%s, %s: %s bytes, want %d", history, name, got, synced)
			}
		}
	}
}
