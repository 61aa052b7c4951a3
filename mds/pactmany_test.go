package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// Very many files are moved into one directory of another rank at a time. Until that rank has heard that it has
// happened, it shows nobody the directory's counts by the way, however many there are.
func TestManyMovesIntoOneDirectory(t *testing.T) {
	w := newPactWorld(t, 1, 2)
	const n = 130
	for i := range n {
		w.u.create(w.d[0], fmt.Sprint("f", i))
	}
	w.rk.rest()
	c := w.u.c[0]
	var tids []wire.Tid
	w.rk.w[1].hold = true
	for i := range n {
		tids = append(tids, c.ask(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: fmt.Sprint("f", i), NewDir: w.d[1], NewName: fmt.Sprint("g", i)}))
	}
	for w.rk.progress() {
	}
	r := w.rk.w[1].r
	if len(r.txns.Parts()) != n {
		t.Fatalf("%d parts are prepared", len(r.txns.Parts()))
	}
	if shown := r.caps.Current(r.cache.Inode(w.d[1])); shown&wire.MaskFile != 0 {
		t.Error("the directory's counts are shown")
	}
	w.rk.w[1].hold = false
	for _, tid := range tids {
		if rep := c.wait(tid); rep.Errno != 0 {
			t.Fatalf("errno %d", rep.Errno)
		}
	}
	w.rk.rest()
	w.sound("in the end")
}
