package mds

import (
	"bytes"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// awaitOSD shows the rank a map in which its metadata is unconfirmed, or confirmed again.
func awaitOSD(w *capWorld, awaited bool) {
	m := &clustermap.OSDMap{Pools: map[uint32]clustermap.Pool{1: {PGNum: 1}}, OSDs: map[wire.OSDID]clustermap.OSD{0: {}}}
	if awaited {
		m.PGs = map[wire.PGID]clustermap.PGConfig{{Pool: 1}: {Former: []clustermap.Former{{Since: 1}}}}
	}
	w.step(Event{Kind: Maps, OSDMap: m})
}

func putFirstObject(w *capWorld, ino wire.Ino, data []byte) {
	applyTo(w.t, w.objs, wire.DataObject(2, ino, 0), wire.ObjOp{Kind: wire.ObjWriteFull, Len: uint64(len(data)), Data: data})
}

func TestInlineDataOfOlderMetadataReplacesNoObject(t *testing.T) {
	w := newCapWorld(t)
	creator, ino := createInline(w)
	newer := []byte("newer")
	putFirstObject(w, ino, newer)
	awaitOSD(w, true)
	creator.request(wire.Request{Op: wire.OpOpen, Ino: ino, Want: wW})
	w.pass(5e9)
	if got := firstObject(w, ino).Data; !bytes.Equal(got, newer) {
		t.Errorf("the object has %q", got)
	}
	awaitOSD(w, false)
	w.pass(120e9)
	if got := firstObject(w, ino).Data; string(got) != inlineText {
		t.Errorf("after the confirmation the object has %q", got)
	}
}

func TestStraysOfOlderMetadataWaitForItsConfirmation(t *testing.T) {
	w := newCapWorld(t)
	c := w.client("c")
	ino := c.create("f", wW)
	putFirstObject(w, ino, []byte("linked by the newer metadata"))
	c.tid++
	c.raw(ino, func(u *wire.CapUpdate) {
		u.FlushTid = c.tid
		u.Dirty = caps.FileWr
		u.Set = wire.SetSize
		u.Attr.Size = 100
	})
	c.must(wire.Request{Op: wire.OpUnlink, Ino: wire.RootIno, Name: "f"})
	w.pass(1e9)
	w.beforeStart = func() { awaitOSD(w, true) }
	w.crash(6)
	clear(c.caps)
	c.send(0, c.claims(nil))
	w.pass(600e9)
	if firstObject(w, ino) == nil {
		t.Fatal("the stray was purged")
	}
	awaitOSD(w, false)
	w.pass(60e9)
	if firstObject(w, ino) != nil {
		t.Error("the stray stays after the confirmation")
	}
}

func TestAFileThatHasOutgrownOlderMetadataIsNotOpenedForWriting(t *testing.T) {
	w := newCapWorld(t)
	creator, ino := createInline(w)
	putFirstObject(w, ino, []byte(inlineText+", and what was appended"))
	awaitOSD(w, true)
	if reply := creator.call(wire.Request{Op: wire.OpOpen, Ino: ino, Want: wW}); reply.Errno != uint32(syscall.EIO) {
		t.Errorf("an open for writing: errno %d", reply.Errno)
	}
	creator.openFile(ino, wR)
}
