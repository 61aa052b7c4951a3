package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/wire"
)

// A rank dies while it takes the many fragments of an emptied directory away, and the client that removed it is gone as
// well: what is left is a directory in which each name has its fragment.
func TestACrashAmongTheLastFragments(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.cfg.DirSplit, w.cfg.DirMerge = 2, 0
	w.crash()
	w.restart()
	partly := 0
	for i := 0; i < 60 && partly < 3; i++ {
		c := w.client()
		d := c.mkdir(root, fmt.Sprint("d", i))
		for k := range 150 {
			c.create(d, fmt.Sprint("f", k))
		}
		for k := range 150 {
			c.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: fmt.Sprint("f", k)})
		}
		w.quiet()
		had := len(w.r.cache.Inode(d).Dir().Frags())
		if had <= dirfrag.DissolveBatch {
			t.Fatalf("%d fragments", had)
		}
		w.hold = true
		c.ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: fmt.Sprint("d", i)})
		w.quiet()
		w.hold = false
		c.gone = true
		w.crash()
		w.restart()
		c = w.client()
		if c.lookup(root, fmt.Sprint("d", i)) == 0 {
			continue
		}
		c.lookup(d, "x")
		dir := w.r.cache.Inode(d).Dir()
		if n := len(dir.Frags()); n > 0 && n < had {
			partly++
			if dir.Frags()[0].FragNumber() != 0 {
				t.Fatalf("%d of %d fragments are left, the first begins at %#x", n, had, dir.Frags()[0].FragNumber())
			}
		}
		c.gone = true
	}
	if partly == 0 {
		t.Error("no crash came between two entries")
	}
}

// A directory is removed while its last names are about to be moved together, and somebody waits for that in order to
// know where a name is: there is nothing to be moved then.
func TestARemovedDirectoryIsNotJoined(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.DirSplit, w.cfg.DirMerge = 2, 0
	w.crash()
	w.restart()
	c := w.client()
	d, e := c.mkdir(root, "d"), c.mkdir(root, "e")
	for k := range 12 {
		c.create(d, fmt.Sprint("f", k))
	}
	w.quiet()
	for k := range 12 {
		c.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: fmt.Sprint("f", k)})
	}
	for k := range 80 {
		c.create(e, fmt.Sprint("f", k)) // until the journal does not speak of d any more
	}
	w.quiet()
	w.cfg.DirMerge = 2
	w.crash()
	w.restart()
	c.lookup(d, "x")
	at := w.r.cache.Inode(d).Dir()
	w.until("names are to be moved", func() bool { return w.moving(at) && !w.moveReady(at) })
	found := false
	w.r.locator.WhenNamed(at.Inode(), "x", func(*cache.Dir) { found = true })
	c.must(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
	w.quiet()
	if !found {
		t.Error("who waited for the names waits for ever")
	}
}
