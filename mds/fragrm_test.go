package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// An emptied directory is removed though the cache has room for nothing, its fragments' inodes included.
func TestADividedDirectoryIsRemovedWithAFullCache(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.DirSplit, w.cfg.DirMerge = 2, 0
	w.crash()
	w.restart()
	c := w.client()
	d := c.mkdir(root, "d")
	for i := range 60 {
		c.create(d, fmt.Sprint("f", i))
	}
	for i := range 60 {
		c.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: fmt.Sprint("f", i)})
	}
	w.quiet()
	w.step(Event{Kind: Stop})
	w.until("stopped", func() bool { return w.r.State() == clustermap.RankStopped })
	w.cfg.CacheBytes = 1
	w.crash()
	w.restart()
	tid := c.ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
	for i := 0; c.replies[tid] == nil; i++ {
		if i == 3000 {
			t.Fatalf("%+v\n%s", w.r.Counts(), w.dump())
		}
		if !w.progress() {
			w.tick(100e6)
		}
	}
	if e := c.replies[tid].Errno; e != 0 {
		t.Fatalf("errno %d", e)
	}
	w.fsck("in the end")
}
