package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A directory that was made before directories were divided, and whose names alone take more than the cache, is
// divided like any other when it is used, and leaves the cache to the rest of the tree.
func TestADirectoryLargerThanTheCacheIsDivided(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.DirSplit = 1 << 30
	w.crash()
	w.restart()
	c := w.client()
	d := c.mkdir(root, "d")
	const n = 800
	for i := range n {
		c.drop(c.create(d, fmt.Sprint("f", i)))
	}
	w.quiet()
	w.cfg.DirSplit, w.cfg.DirMerge, w.cfg.CacheBytes = 200, 2, 150<<10
	w.crash()
	w.restart()
	c.drop(c.lookup(d, "f7"))
	rest := func(what string, cond func() bool) {
		t.Helper()
		for i := 0; !cond(); i++ {
			if i == 1000 {
				t.Fatalf("%s: %+v, %+v, %+v", what, w.r.Memory(), w.r.Counts(), w.r.cache.Inode(d).Dir().Header)
			}
			c.post(0, &wire.Renew{Seq: uint64(w.now)})
			w.tick(10e6)
			w.quiet()
		}
	}
	rest("it is not divided", func() bool { h := &w.r.cache.Inode(d).Dir().Header; return h.From == 0 && h.Frags >= 8 })
	rest("it stays in the cache", func() bool { return w.r.cache.Used() <= w.cfg.CacheBytes })
	w.fsck("after it was divided")
	for i := 0; i < n; i += 7 {
		c.post(0, &wire.Renew{Seq: uint64(w.now)})
		ino := c.lookup(d, fmt.Sprint("f", i))
		if ino == 0 {
			t.Fatalf("f%d is gone", i)
		}
		c.drop(ino)
	}
}
