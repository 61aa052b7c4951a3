package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// An emptied directory that still has fragments is removed while it is frozen on its way to another rank: it does not
// change before that has ended.
func TestAFrozenDirectoryKeepsItsFragments(t *testing.T) {
	for seed := int64(1); seed <= 20; seed++ {
		rk := newRanks(t, 1, 2)
		rk.rng.Seed(seed)
		r := rk.w[0].r
		r.cfg.DirSplit, r.cfg.DirMerge = 2, 0
		u, v := rk.user(), rk.user()
		d := u.mkdir(root, "d")
		for i := range 6 {
			u.create(d, fmt.Sprint("f", i))
		}
		for i := range 6 {
			u.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: fmt.Sprint("f", i)})
		}
		rk.rest()
		in := r.cache.Inode(d)
		had := len(in.Dir().Frags())
		if had == 0 {
			t.Fatal("it is not divided")
		}
		u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
		for !in.Frozen {
			if !rk.progress() {
				rk.w[0].tick(100e6)
			}
		}
		tid := v.c[0].ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
		for i := 0; in.Frozen; i++ {
			if len(in.Dir().Frags()) != had {
				t.Fatalf("seed %d: %d of %d fragments are left of a frozen directory", seed, len(in.Dir().Frags()), had)
			}
			if !rk.progress() {
				rk.w[0].tick(100e6)
			}
			if i > 100_000 {
				t.Fatal("frozen for ever")
			}
		}
		rk.rest()
		if v.c[0].replies[tid] == nil {
			t.Fatalf("seed %d: rmdir hangs\n%s", seed, rk.w[0].dump())
		}
		rk.fsck("in the end")
	}
}
