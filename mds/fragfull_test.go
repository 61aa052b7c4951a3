package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/wire"
)

// While the cluster is full, what room there is left is for deletes: no names are moved between fragments. Names on
// their way are found, can be removed, and go on when there is room.
func TestNoDirectoryIsDividedWhileTheClusterIsFull(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	d := c.mkdir(root, "d")
	const n = 3 * dirfrag.BatchEntries
	for i := range n {
		c.create(d, fmt.Sprint("f", i))
	}
	w.quiet()
	full := func(yes bool) { w.step(Event{Kind: Maps, OSDMap: &clustermap.OSDMap{Full: yes}}) }
	full(true)
	w.r.cfg.DirSplit, w.r.cfg.DirMerge = 300, 0
	c.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "f0"})
	w.quiet()
	if w.r.Counts().Splits != 0 {
		t.Fatal("it was divided")
	}
	full(false)
	for w.r.Counts().MovedNames == 0 {
		if !w.progress() {
			t.Fatal("it is not divided when there is room")
		}
	}
	full(true)
	moved := w.r.Counts().MovedNames
	c.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "f1"})
	w.quiet()
	if w.r.Counts().MovedNames != moved || moved >= n-2 {
		t.Fatalf("%d names were moved, then %d", moved, w.r.Counts().MovedNames)
	}
	for i := range n {
		if got := c.lookup(d, fmt.Sprint("f", i)); (got == 0) != (i < 2) {
			t.Fatalf("f%d is %v", i, got)
		}
	}
	full(false)
	w.quiet()
	if h := w.r.cache.Inode(d).Dir().Header; h.From != 0 || h.Frags < 8 {
		t.Fatalf("%+v", h)
	}
	w.fsck("in the end")
}
