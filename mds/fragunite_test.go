package mds

import (
	"fmt"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// flat is a directory with many names and little below them.
type flat struct {
	rk    *ranks
	u, v  *user
	d     wire.Ino
	names map[string]wire.Ino
}

func newFlat(t *testing.T, seed int64, ranks, names, atOnce int) *flat {
	rk := newRanks(t, seed, ranks)
	f := &flat{rk: rk, u: rk.user(), v: rk.user(), names: map[string]wire.Ino{}}
	f.d = f.u.mkdir(root, "d")
	for i := range names {
		f.add(fmt.Sprint("f", i))
	}
	f.v.list(f.d)
	rk.rest()
	rk.names(atOnce)
	return f
}

func (f *flat) add(name string) {
	f.rk.t.Helper()
	f.names[name] = f.v.create(f.d, name)
}

// check sees whether it is one directory with all its names, and rank at has it.
func (f *flat) check(when string, at wire.Rank) {
	rk := f.rk
	rk.t.Helper()
	rk.rest()
	rk.fsck(when)
	for _, u := range []*user{f.u, f.v} {
		for n, ino := range f.names {
			if got := u.lookup(f.d, n); got != ino {
				rk.t.Errorf("%s: %q is %v, was %v", when, n, got, ino)
			}
		}
		if got := u.list(f.d); len(got) != len(f.names) {
			rk.t.Errorf("%s: it lists %v", when, got)
		}
		st := u.must(&wire.Request{Op: wire.OpGetattr, Ino: f.d, Mask: wire.MaskAll}).Target
		if st.Attr.Size != uint64(len(f.names)) || u.at[f.d] != at {
			rk.t.Errorf("%s: mds.%d says that it has %d names, and mds.%d should say %d", when, u.at[f.d], st.Attr.Size, at, len(f.names))
		}
	}
}

// pinned pins it, whoever dies meanwhile; a rank that has come back may be busy with it for a while.
func (f *flat) pinned(to int) {
	f.rk.t.Helper()
	for range 10 {
		rep := f.u.pin(f.d, to)
		switch errno.Code(rep.Errno) {
		case ok:
			return
		case eBUSY:
			f.rk.rest()
		default:
			f.rk.t.Fatalf("errno %d", rep.Errno)
		}
	}
	f.rk.t.Fatal("it is always busy")
}

// oneRank leaves rank 0 alone, when the other one has handed over what it has.
func (f *flat) oneRank() {
	f.rk.want(1)
	for n := 0; f.rk.w[1].r.State() != clustermap.RankStopped; n++ { // after a crash it waits for clients with removed files
		if f.rk.rest(); n == 20 {
			f.rk.t.Fatal("the other rank does not stop")
		}
	}
	for _, u := range []*user{f.u, f.v} { // as clients do of whom there is not any more
		clear(u.at)
		clear(u.of)
	}
}

// A directory that has too many names itself is divided, and goes by its fragments: there, and back when its rank is to stop. Who
// uses it meanwhile finds every name.
func TestAFlatDirectoryGoesByItsFragments(t *testing.T) {
	t.Parallel()
	for seed := range int64(6) {
		f := newFlat(t, seed, 2, 60, 6)
		f.pinned(1)
		if n := f.rk.w[0].r.Freezes().Moved; n < 8 {
			t.Errorf("it went in %d pieces", n)
		}
		f.add("new")
		f.check("there", 1)
		f.oneRank()
		f.check("back", 0)
	}
}

// A directory had many names, and has a few, and many fragments that are empty: these do not count as something that is to go.
func TestEmptyFragmentsHoldNoRankUp(t *testing.T) {
	f := newFlat(t, 2, 2, 60, 1000)
	f.pinned(1)
	f.rk.rest()
	for i := range 59 {
		name := fmt.Sprint("f", i)
		f.u.must(&wire.Request{Op: wire.OpUnlink, Ino: f.d, Name: name})
		delete(f.names, name)
	}
	if n := len(f.rk.w[1].r.cache.Inode(f.d).Dir().Frags()); n < 20 {
		t.Fatalf("only %d fragments are left", n)
	}
	f.rk.names(1)
	f.oneRank()
	f.check("in the end", 0)
}

// Every journal write and every message of that is a moment at which one rank or several may die: some of
// these are tried, and all with CAPSTAN_EXPLORE.
func TestAFlatDirectoryMayStopAnywhere(t *testing.T) {
	t.Parallel()
	for _, sc := range []struct {
		name   string
		ranks  int
		shared bool // before, by all of them
		to     int
		every  int // point that is tried
		dead   [][]wire.Rank
	}{
		{"its rank has all", 2, false, 1, 2, [][]wire.Rank{{0}, {1}, {0, 1}}},
		{"several have its names", 3, true, 1, 4, [][]wire.Rank{{0}, {1}, {2}, {0, 1}, {0, 1, 2}}},
		{"a rank with some of its names is to stop", 2, true, 0, 12, [][]wire.Rank{{0}, {1}, {0, 1}}},
	} {
		play := func(t *testing.T, n int, victims []wire.Rank) int {
			f := newFlat(t, 2, sc.ranks, 9, 3)
			rk := f.rk
			if sc.shared {
				rk.spread(f.d, []wire.Rank{1, 2}[:sc.ranks-1]...)
				for i := range 20 { // its parts are divided themselves
					f.add(fmt.Sprint("g", i))
				}
				rk.rest()
			}
			rk.events = 0
			rk.crashAt(n, victims)
			if sc.to == 0 {
				f.oneRank()
			} else {
				f.pinned(sc.to)
			}
			rk.rest()
			points := rk.events
			rk.crash = nil
			f.check("after it", wire.Rank(sc.to))
			f.add("new")
			for _, w := range rk.w {
				w.crash()
			}
			f.check("in the next life", wire.Rank(sc.to))
			return points
		}
		t.Run(sc.name, func(t *testing.T) {
			points := play(t, 0, nil)
			if points < 40 {
				t.Fatalf("%d points only", points)
			}
			all := os.Getenv("CAPSTAN_EXPLORE") != ""
			for n := 1; n <= points; n++ {
				for i, victims := range sc.dead {
					if all || n%sc.every == 0 && i == n/sc.every%len(sc.dead) {
						t.Run(fmt.Sprintf("point=%d,dead=%v", n, victims), func(t *testing.T) { play(t, n, victims) })
					}
				}
			}
		})
	}
}

// The rank that has a directory's name wants to remove it, and the directory's own rank gives parts to that rank at the
// same time: they come home once more.
func TestADirectoryIsRemovedThatIsBeingShared(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	u.pin(d, 1)
	rk.rest()
	v.at[d] = 1
	v.must(&wire.Request{Op: wire.OpGetattr, Ino: d, Mask: wire.MaskAll})
	v.c[1].passive = true // so that it takes a while
	c := u.c[0]
	tid := c.ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
	for range 300 {
		rk.progress()
	}
	if c.replies[tid] != nil {
		t.Fatal("the removal does not wait")
	}
	rk.spread(d, 0)
	if rk.away(d) == 0 {
		t.Fatal("no part of it has gone")
	}
	v.c[1].passive = false
	v.c[1].drop(d)
	rk.w[0].until("an answer", func() bool { return c.replies[tid] != nil })
	if rep := c.replies[tid]; rep.Errno != 0 {
		t.Errorf("errno %d", rep.Errno)
	}
	rk.rest()
	rk.fsck("in the end")
}
