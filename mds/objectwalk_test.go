package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/wire"
)

// scatteredFile makes a file that is length objects long and has data in the given ones.
func (w *world) scatteredFile(c *client, name string, length uint64, indexes ...uint64) wire.Ino {
	f := c.create(root, name)
	c.must(&wire.Request{Op: wire.OpSetattr, Ino: f, Set: wire.SetSize, Attr: wire.SetAttr{Size: length * 4096}})
	for _, i := range indexes {
		w.write(wire.DataObject(2, f, i), 0, make([]byte, 4096))
	}
	w.quiet()
	return f
}

func (w *world) storedBytes(file wire.Ino) (n int) {
	for id, o := range w.store {
		if ino, _, ok := wire.ParseDataObject(id.Name); ok && ino == file {
			n += len(o.Data)
		}
	}
	return n
}

func TestReplayedTruncateCostsByTheData(t *testing.T) {
	for _, length := range []uint64{1 << 18, 10 << 18} {
		w := newWorld(t, 1)
		c := w.client()
		f := w.scatteredFile(c, "f", length, 0, 1, length/2, length-1)
		c.must(&wire.Request{Op: wire.OpSetattr, Ino: f, Set: wire.SetSize, Attr: wire.SetAttr{Size: 4097}})
		for len(w.writes) > 0 {
			w.endWrite(0)
		}
		w.ops, w.dataOps = nil, 0
		w.crash()
		w.restart()
		w.quiet()
		if n := w.storedBytes(f); n != 4097 || w.dataOps != 4 {
			t.Errorf("length %d: %d bytes left after %d requests, want 4097 after 4", length, n, w.dataOps)
		}
	}
}

func TestTruncateWithOSDsThatCannotList(t *testing.T) {
	w := newWorld(t, 1)
	w.cannotList = true
	c := w.client()
	f := w.scatteredFile(c, "f", 2*purge.BlindWalk+5, 0, purge.BlindWalk-1, purge.BlindWalk, 2*purge.BlindWalk+4)
	c.must(&wire.Request{Op: wire.OpSetattr, Ino: f, Set: wire.SetSize, Attr: wire.SetAttr{Size: 10}})
	w.quiet()
	if n := w.storedBytes(f); n != 10 {
		t.Errorf("%d bytes left", n)
	}
}

func TestLargePurgeDelaysNoOther(t *testing.T) {
	for _, objects := range []uint64{300, 3000} {
		w := newWorld(t, 1)
		c := w.client()
		large, small := w.fileOf(c, objects), w.scatteredFile(c, "small", 1, 0)
		c.must(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "f"})
		c.must(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: "small"})
		c.drop(large)
		w.until("the large purge", func() bool { return w.dataOps > 1 })
		c.drop(small)
		w.until("the small purge", func() bool { return w.store[wire.DataObject(2, small, 0)] == nil })
		t.Logf("behind %d objects: purged after %d requests", objects, w.dataOps)
		if w.dataOps > 5*purge.MaxInFlight {
			t.Error("the small file had to wait")
		}
		w.quiet()
		if n := w.storedBytes(large); n != 0 {
			t.Errorf("%d bytes of the large file are left", n)
		}
	}
}
