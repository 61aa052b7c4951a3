package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// A rank may give away all names of a directory and keep what the directory itself is. Who uses it misses nothing.
func TestAllNamesWithOthers(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	d := u.mkdir(root, "d")
	names := map[string]wire.Ino{}
	for i := range 40 {
		n := fmt.Sprint("f", i)
		names[n] = u.create(d, n)
	}
	r, done := rk.w[0].r, false
	r.distributor.Start(d, []wire.Rank{1, 2}, "the test wants it", func(e errno.Code) {
		if done = true; e != ok {
			t.Errorf("some parts stay: errno %d", e)
		}
	})
	rk.w[0].until("the parts to go", func() bool { return done })
	if in := r.cache.Inode(d); in.Dir().ForeignFrags() != len(in.Dir().Frags()) || r.distributor.Ranks(d) != 3 {
		t.Errorf("%d of %d parts are away", in.Dir().ForeignFrags(), len(in.Dir().Frags()))
	}
	names["new"] = u.create(d, "new")
	for n, ino := range names {
		if got := u.lookup(d, n); got != ino {
			t.Errorf("%q is %v, was %v", n, got, ino)
		}
	}
	if got := u.list(d); len(got) != len(names) {
		t.Errorf("it lists %d names of %d", len(got), len(names))
	}
	rk.rest()
	rk.fsck("in the end")
}
