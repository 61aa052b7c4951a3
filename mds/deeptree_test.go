package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A client that has given back the cap of its working directory knows only its number.
func TestDeepDirectoryIsFoundByNumber(t *testing.T) {
	w, a, _, dir := lastRank(t, 1, 256<<20)
	for range 4200 {
		dir = a.mkdir(dir, "d")
		a.drop(dir)
	}
	w.rk.rest()
	w.r.newSegment()
	w.r.log.ExpireBefore(w.r.log.End())
	w.rk.rest()
	w.r.log.ExpireSoon()
	w.rk.rest()
	w.crash()
	w.rk.rest()
	if n := w.r.cache.Len(); n > 100 {
		t.Fatalf("%d inodes are cached after the restart", n)
	}
	a.must(&wire.Request{Op: wire.OpGetattr, Ino: dir, Mask: wire.MaskAll})
}
