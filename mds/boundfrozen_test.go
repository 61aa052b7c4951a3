package mds

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A rename that was prepared before a freeze brings a directory into the frozen subtree. The importer
// of a subtree below it has not learned that its import is committed, and will ask the exporter. So the
// exporter must not pass that row on.
func TestRenameBringsAnUnacknowledgedBoundIntoAFreeze(t *testing.T) {
	w := newPactWorld(t, 1, 3)
	w.dir("d0/g")
	g := w.ino["d0/g"]
	x := w.u.mkdir(g, "x")
	w.u.pin(g, 1)
	w.rk.rest()
	delay := func(messages ...string) {
		w.rk.crash = func(int) bool {
			for _, m := range messages {
				if strings.Contains(w.rk.log[len(w.rk.log)-1], m) {
					return true
				}
			}
			return false
		}
	}
	run := func() {
		for range 2000 {
			w.rk.progress()
		}
	}
	pin := func(ino wire.Ino, to string) {
		w.v.c[1].ask(&wire.Request{Op: wire.OpSetxattr, Ino: ino, Xname: pinXattr, Xval: []byte(to)})
		run()
	}

	delay("wire.Decided at mds.1", "wire.ExportEnd at mds.2")
	pin(x, "2")
	w.must(w.rename("d0/g", "d1/g", 0))
	pin(w.d[1], "0")
	delay("wire.ExportEnd at mds.2")
	run()
	w.rk.w[2].crash()
	w.rk.crash = nil
	w.rk.rest()
	if row := w.rk.w[2].r.subtrees.Get(x); row == nil {
		t.Fatal("the importer has dropped the subtree")
	}
	w.u.create(x, "f")
	w.rk.fsck("in the end")
}
