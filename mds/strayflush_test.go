package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A directory that is removed while its contents are being written is purged when they are: else it would stay until the rank's
// next life, and a rank that is to stop never would.
func TestADirectoryIsPurgedThatWasBeingWritten(t *testing.T) {
	met := 0
	for seed := range int64(40) {
		rk := newRanks(t, 2*seed+1, 1)
		u, w := rk.user(), rk.w[0]
		for w.r.env.Now < w.r.strays.HeldUntil() { // nothing is purged before
			rk.rest()
		}
		d := u.mkdir(root, "d")
		u.create(d, "f")
		u.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "f"})
		rk.rest()
		u.create(d, "g")
		u.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "g"})
		w.r.log.ExpireBefore(w.r.log.End())
		w.step(Event{Kind: Tick})
		in := w.r.cache.Inode(d)
		tid := u.c[0].ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
		w.until("rmdir", func() bool {
			if in.Rec.Nlink == 0 && in.Dir() != nil && in.Dir().Flushing() {
				met++
			}
			return u.c[0].replies[tid] != nil
		})
		if u.c[0].caps[d] != nil {
			u.c[0].drop(d)
		}
		rk.rest()
		if w.r.cache.Inode(d) != nil {
			t.Fatalf("seed %d: it is still there", seed)
		}
	}
	if met == 0 {
		t.Error("none was being written when it was removed")
	}
}
