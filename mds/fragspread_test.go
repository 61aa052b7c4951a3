package mds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// However many ranks are to have names of a directory, it is divided so far that none has much more than the others, and not into
// many more parts than that takes.
func TestADirectoryIsDealtOutEvenly(t *testing.T) {
	for n := 2; n <= mostSharing; n++ {
		widths := []uint64{cache.MaxFrags}
		for !evenly(slices.Clone(widths), n) {
			i := slices.Index(widths, slices.Max(widths)) // as divideMore does
			if widths[i]*uint64(n) <= cache.MaxFrags/dirfrag.Fanout {
				t.Fatalf("%d ranks: parts of %d are not small enough", n, widths[i])
			}
			part := widths[i] / dirfrag.Fanout
			widths[i] = part
			for range dirfrag.Fanout - 1 {
				widths = append(widths, part)
			}
			if len(widths) > 8*n {
				t.Fatalf("%d ranks: %d parts are not enough", n, len(widths))
			}
		}
		if len(widths) < n {
			t.Errorf("%d ranks: %d parts", n, len(widths))
		}
	}
}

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
	r.spreadDir(d, []wire.Rank{1, 2}, "the test wants it", func(e errno.Code) {
		if done = true; e != ok {
			t.Errorf("some parts stay: errno %d", e)
		}
	})
	rk.w[0].until("the parts to go", func() bool { return done })
	if in := r.cache.Inode(d); in.Dir().ForeignFrags() != len(in.Dir().Frags()) || r.sharing(d) != 3 {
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
