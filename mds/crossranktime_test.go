package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestARenameHasOneTimeAtARankThatCommitsLate(t *testing.T) {
	w := newPactWorld(t, 1, 3)
	w.dir("d0/s")
	w.rk.rest()
	deliver := w.late("wire.Decided at mds.1")
	w.must(w.rename("d0/s", "d1/t", 0))
	returned := w.rk.w[0].now
	for _, rank := range w.rk.w {
		rank.now += 50e6
	}
	deliver()
	w.rk.rest()
	mtime := w.u.must(&wire.Request{Op: wire.OpGetattr, Ino: w.d[1], Mask: wire.MaskAll}).Target.Attr.Mtime
	if late := mtime.Sec*1e9 + int64(mtime.Nsec) - returned; late > 0 {
		t.Errorf("the new directory's mtime is %d ns after the rename's reply", late)
	}
}
