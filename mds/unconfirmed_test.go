package mds

import (
	"bytes"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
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

// replayAsOlderMetadata journals a change to a file of 100 bytes, and lets a successor replay it while the
// metadata is unconfirmed. The file's first object has 200 bytes.
func replayAsOlderMetadata(w *capWorld, change func(in *cache.Inode)) wire.Ino {
	c := w.client("c")
	ino := c.create("f", wW)
	c.tid++
	c.raw(ino, func(u *wire.CapUpdate) {
		u.FlushTid = c.tid
		u.Dirty = caps.FileWr
		u.Set = wire.SetSize
		u.Attr.Size = 100
	})
	w.pass(1e9)
	putFirstObject(w, ino, make([]byte, 200))
	change(w.r.cache.Inode(ino))
	w.r.updates.SubmitInode(w.r.cache.Inode(ino))
	w.pass(1e9)
	w.beforeStart = func() { awaitOSD(w, true) }
	w.crash(6)
	clear(c.caps)
	c.send(0, c.claims(nil))
	w.pass(120e9)
	return ino
}

func TestATruncationOfOlderMetadataWaitsForItsConfirmation(t *testing.T) {
	w := newCapWorld(t)
	ino := replayAsOlderMetadata(w, func(in *cache.Inode) { in.Rec.CutFrom = 200 })
	if n := len(firstObject(w, ino).Data); n != 200 {
		t.Fatalf("the truncation was repeated, and has left %d bytes", n)
	}
	awaitOSD(w, false)
	w.pass(60e9)
	if n := len(firstObject(w, ino).Data); n != 100 {
		t.Errorf("after the confirmation the object has %d bytes", n)
	}
}

func TestAMoveOfOlderMetadataWaitsForItsConfirmation(t *testing.T) {
	const otherPool = 1
	w := newCapWorld(t)
	var moved wire.ObjectID
	replayAsOlderMetadata(w, func(in *cache.Inode) {
		in.Rec.SetMove(record.Move{Pool: otherPool, End: 100})
		moved = wire.DataObject(otherPool, in.Ino(), 0)
		applyTo(t, w.objs, moved, wire.ObjOp{Kind: wire.ObjWriteFull, Len: 100, Data: make([]byte, 100)})
	})
	if w.objs[moved] == nil {
		t.Fatal("the copy in the other pool was deleted")
	}
	awaitOSD(w, false)
	w.pass(60e9)
	if w.objs[moved] != nil {
		t.Error("the copy in the other pool stays after the confirmation")
	}
}

func TestNoSnapshotIsTakenOfUnconfirmedData(t *testing.T) {
	w := newCapWorld(t)
	m := &clustermap.OSDMap{Pools: map[uint32]clustermap.Pool{1: {PGNum: 1}, 2: {PGNum: 1}}, OSDs: map[wire.OSDID]clustermap.OSD{0: {}},
		PGs: map[wire.PGID]clustermap.PGConfig{{Pool: 2}: {Former: []clustermap.Former{{Since: 1}}}}}
	w.step(Event{Kind: Maps, OSDMap: m})
	if obstacle := w.r.snaps.admin.Leader.Obstacle(); !strings.Contains(obstacle, "osd.0 may have newer data") {
		t.Errorf("the obstacle is %q", obstacle)
	}
}

func TestASizeFromAnOlderDiskIsRecoveredAgain(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		w := newCapWorld(t)
		ino := w.client("writer").create("log", wW)
		putFirstObject(w, ino, make([]byte, 100))
		w.pass(1e9)
		w.beforeStart = func() { awaitOSD(w, true) }
		w.crash(6)
		w.pass(600e9)
		sizeFor := func(name string) uint64 {
			return w.client(name).must(wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll}).Target.Attr.Size
		}
		if size := sizeFor("early"); size != 100 {
			t.Fatalf("the older disk gives the size %d", size)
		}

		putFirstObject(w, ino, make([]byte, 300))
		w.beforeStart = func() { awaitOSD(w, false) }
		if restarts {
			w.crash(7)
		} else {
			awaitOSD(w, false)
		}
		w.pass(600e9)
		if size := sizeFor("late"); size != 300 {
			t.Errorf("restarts %v: the size is %d", restarts, size)
		}
	}
}
