package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// names bounds what is handed over at once.
func (rk *ranks) names(n int) {
	for _, w := range rk.w {
		w.cfg.ExportNames, w.r.migrator.Config.Entries = n, n
	}
}

// tree makes directories two deep with so many names in each, and returns all of them.
func (u *user) tree(d wire.Ino, wide int) (all []wire.Ino) {
	for i := range wide {
		sub := u.mkdir(d, fmt.Sprint("d", i))
		all = append(all, sub)
		for j := range wide {
			deep := u.mkdir(sub, fmt.Sprint("d", j))
			all = append(all, deep)
			for k := range wide {
				u.create(deep, fmt.Sprint("f", k))
			}
		}
	}
	return all
}

// A tree with more names than may stand still goes piece by piece, there and back, and is whole at its new rank.
func TestALargeTreeGoesInPieces(t *testing.T) {
	t.Parallel()
	for seed := range int64(6) {
		rk := newRanks(t, seed, 2)
		u, v := rk.user(), rk.user()
		d := u.mkdir(root, "d")
		all := u.tree(d, 4) // 84 names
		rk.rest()
		rk.names(24)
		most, at := 0, wire.Rank(0)
		rk.crash = func(int) bool {
			r, frozen := rk.w[at].r, map[*subtree.Export]int{}
			for _, in := range r.cache.All {
				if x := r.subtrees.FrozenBy(in); x != nil && !in.IsFrag() {
					most = max(most, frozen[x])
					frozen[x]++
				}
			}
			return false
		}
		for _, to := range []int{1, 0} {
			before := rk.w[at].r.Freezes().Moved
			if rep := v.pin(d, to); rep.Errno != 0 {
				t.Fatalf("errno %d", rep.Errno)
			}
			rk.rest()
			if n := rk.w[at].r.Freezes().Moved - before; n < 4 || n > 24 || most > 24 {
				t.Errorf("seed %d: it went in %d pieces, with up to %d names", seed, n, most)
			}
			at = wire.Rank(to)
			for _, ino := range append(all, d) {
				if v.must(&wire.Request{Op: wire.OpGetattr, Ino: ino}); v.at[ino] != at {
					t.Fatalf("%v is rank %d's", ino, v.at[ino])
				}
			}
			if n := rk.w[0].r.subtrees.Len() + rk.w[1].r.subtrees.Len(); n > 2 {
				t.Errorf("%d lines are left", n)
			}
			v.create(all[1], fmt.Sprint("new", to))
		}
		rk.crash = nil
		rk.fsck("in the end")
	}
}

// A piece that cannot go holds nothing up: another one goes, or who asked hears that it is busy. Pieces that have
// gone are in use where they are.
func TestARefusedPieceHoldsNothingUp(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	all := u.tree(d, 3) // 39 names
	f := u.lookup(all[1], "f0")
	v.at[f] = 0
	v.must(&wire.Request{Op: wire.OpOpen, Ino: f, Want: caps.FileRd | caps.FileWr})
	rk.rest()
	rk.names(13)
	v.c[0].passive = true
	w := rk.w[0]
	first := u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: all[0], Xname: pinXattr, Xval: []byte("2")})
	w.until("a directory that is stuck", func() bool { x := w.r.subtrees.Export(all[0]); return x != nil && x.Root.Frozen })
	second := rk.user()
	tid := second.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
	w.until("an answer", func() bool { return second.c[0].replies[tid] != nil })
	if e := errno.Code(second.c[0].replies[tid].Errno); e != eBUSY || u.c[0].replies[first] != nil {
		t.Errorf("errno %d; the other pin has %v", e, u.c[0].replies[first])
	}
	v.c[0].passive = false
	for ino := range v.c[0].caps {
		v.c[0].drop(ino)
	}
	w.until("the other pin", func() bool { return u.c[0].replies[first] != nil })
	rk.rest()
	if rep := u.pin(d, 1); rep.Errno != 0 {
		t.Errorf("errno %d", rep.Errno)
	}
	rk.rest()
	for ino, want := range map[wire.Ino]wire.Rank{d: 1, all[0]: 2, all[5]: 1} {
		if u.must(&wire.Request{Op: wire.OpGetattr, Ino: ino}); u.at[ino] != want {
			t.Errorf("%v is rank %d's, not %d's", ino, u.at[ino], want)
		}
	}
	rk.fsck("in the end")
}

// A cache has no room for all directories below one that is to go: they stay in it once one has pushed out another, or the
// rank would read them for ever and never stop.
func TestATreeThatIsLargerThanTheCacheGoes(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, w := rk.user(), rk.w[1]
	d := u.mkdir(root, "d")
	u.pin(d, 1)
	rk.rest()
	for i := range 200 {
		u.mkdir(d, fmt.Sprint("s", i))
	}
	for _, ino := range sortedInos(u.c[1].caps) {
		u.c[1].drop(ino)
	}
	rk.rest()
	w.r.cache.FlushAll() // what is dirty could not leave the cache
	rk.rest()
	w.cfg.CacheBytes = 60 << 10
	w.crash()
	rk.rest()
	rk.want(1)
	w.until("it has stopped", func() bool { return w.r.State() == clustermap.RankStopped })
	rk.fsck("in the end")
}

// One directory below has nearly all names, too many to go at once, and is not divided: it is for its own sake, not the one above it.
func TestALargeDirectoryBelowGoesFirst(t *testing.T) {
	for _, names := range []int{10, 30} {
		rk := newRanks(t, 1, 2)
		u := rk.user()
		d := u.mkdir(root, "d")
		u.pin(d, 1)
		rk.rest()
		e := u.mkdir(u.mkdir(d, "e"), "e")
		for i := range names {
			u.create(e, fmt.Sprint("f", i))
		}
		rk.names(2) // 10 at most
		rk.want(1)
		rk.w[1].until("it has stopped", func() bool { return rk.w[1].r.State() == clustermap.RankStopped })
		clear(u.at)
		if got := u.list(e); len(got) != names {
			t.Errorf("it lists %v", got)
		}
		rk.fsck("in the end")
	}
}
