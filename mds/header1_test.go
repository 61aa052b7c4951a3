package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// asOf1 is a header as programs wrote it before directories were divided.
func asOf1(h *record.Header) []byte {
	return EncodeRecord(&struct {
		_msgpack                  struct{} `msgpack:",as_array"`
		Version, Entries, Subdirs uint64
		Mtime, Ctime              wire.Time
		Change                    uint64
		record.Rstat
		Frags []uint32
	}{Version: h.Version, Entries: h.Entries, Subdirs: h.Subdirs, Mtime: h.Mtime, Ctime: h.Ctime, Change: h.Change, Rstat: h.Rstat, Frags: []uint32{}})
}

// A volume that was made before directories were divided is used as it is: its headers are of version 1.
func TestAVolumeOfBeforeFragments(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	d := c.mkdir(root, "d")
	f := c.create(d, "f")
	w.quiet()
	w.step(Event{Kind: Stop})
	w.until("stopped", func() bool { return w.r.State() == clustermap.RankStopped })
	w.crash()
	n := 0
	for name := range w.store {
		if b := w.xattrs(name)[record.HeaderXattr]; b != nil {
			h, err := record.DecodeHeader(b)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			applyTo(t, w.store, name, wire.ObjOp{Kind: wire.ObjSetXattr, Key: record.HeaderXattr, Data: asOf1(&h)})
			n++
		}
	}
	if n < 3 {
		t.Fatalf("%d directories", n)
	}
	w.fsck("as it was")
	w.restart()
	if got := c.lookup(d, "f"); got != f {
		t.Fatalf("f is %v, was %v", got, f)
	}
	if a := c.stat(d); a.Size != 1 {
		t.Fatalf("%+v", a)
	}
	c.create(d, "g")
	w.crash()
	w.restart()
	if got := len(c.list(d)); got != 2 {
		t.Fatalf("%d names", got)
	}
	w.fsck("used")
	if _, err := record.DecodeHeader([]byte{0, 0x9b}); err == nil {
		t.Error("version 0 was read")
	}
}
