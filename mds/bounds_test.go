package mds

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// boundMove is a hand-over of /d, from one rank to another, with /d/sub/e below it, which a rank has for itself.
type boundMove struct {
	from, to, below int
	rename          bool // e has come to its name by a rename over ranks
}

// A directory that another rank has does not stand against handing over the one above: whoever of the three dies
// at any journal write or message, all agree on whose both are in the end, and work goes on in them.
func TestBoundsMoveAlong(t *testing.T) {
	t.Parallel()
	seeds := int64(1)
	if os.Getenv("CAPSTAN_EXPLORE") != "" {
		seeds = 8
	}
	for _, sc := range []boundMove{{0, 1, 2, false}, {1, 0, 2, false}, {0, 1, 1, false}, {1, 0, 0, false}, {0, 1, 2, true}} {
		for seed := int64(1); seed <= seeds; seed++ {
			points := playBoundMove(t, sc, seed, 0, nil)
			if points < 10 {
				t.Fatalf("%+v: %d points only", sc, points)
			}
			for n := 1; n <= points; n++ {
				for i, victims := range [][]wire.Rank{{0}, {1}, {2}, {0, 1}, {1, 2}, {0, 1, 2}} {
					if all := os.Getenv("CAPSTAN_EXPLORE") != ""; !all && n%3 != i%3 {
						continue
					}
					if t.Run(fmt.Sprintf("%+v/seed=%d,point=%d,dead=%v", sc, seed, n, victims), func(t *testing.T) {
						playBoundMove(t, sc, seed, n, victims)
					}); t.Failed() {
						return
					}
				}
			}
		}
	}
}

func playBoundMove(t *testing.T, sc boundMove, seed int64, n int, victims []wire.Rank) int {
	rk := newRanks(t, seed, 3)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	if sc.from != 0 {
		u.pin(d, sc.from)
	}
	sub := u.mkdir(d, "sub")
	var e wire.Ino
	if sc.rename {
		y := u.mkdir(root, "y")
		u.pin(y, sc.below)
		e = u.mkdir(y, "e")
		u.create(e, "f")
		u.must(&wire.Request{Op: wire.OpRename, Ino: y, Name: "e", NewDir: sub, NewName: "e"})
	} else {
		e = u.mkdir(sub, "e")
		u.create(e, "f")
		u.must(&wire.Request{Op: wire.OpSetxattr, Ino: e, Xname: pinXattr, Xval: fmt.Append(nil, sc.below)})
	}
	v.lookup(root, "d")
	v.lookup(d, "sub")
	v.lookup(sub, "e")
	v.lookup(e, "f")
	if seed%2 == 0 {
		rk.rest()
	}
	u.create(e, "g") // the sums of this are on their way
	rk.events, rk.log = 0, nil
	rk.crash = func(at int) bool {
		if at != n {
			return false
		}
		for _, x := range victims {
			rk.w[x].crash()
		}
		return true
	}
	defer func() {
		if t.Failed() {
			for _, l := range rk.log {
				t.Log(l)
			}
		}
	}()
	if rep := u.pin(d, sc.to); rep.Errno != 0 {
		t.Fatalf("pin: errno %d", rep.Errno)
	}
	v.create(e, "h")
	rk.rest()
	points := rk.events
	rk.crash = nil
	for _, when := range []string{"after it", "after a restart"} {
		rk.fsck(when)
		rk.oneOwner(u, d)
		rk.oneOwner(u, e)
		if u.at[d] != wire.Rank(sc.to) || u.at[e] != wire.Rank(sc.below) {
			t.Fatalf("%s mds.%d has d, mds.%d has e", when, u.at[d], u.at[e])
		}
		for i, w := range rk.w {
			m := w.r.subtrees.Get(e)
			switch {
			case i == sc.below && i == sc.to:
				if m != nil {
					t.Errorf("%s e is at home at mds.%d, and its table has %+v", when, i, m.Subtree)
				}
			case i == sc.below:
				if m == nil || m.State != record.Imported || m.Rank != wire.Rank(sc.to) {
					t.Errorf("%s mds.%d, which has e, does not know who has its name", when, i)
				}
			case i == sc.to:
				if m == nil || m.State != record.Exported || m.Rank != wire.Rank(sc.below) || !m.Named {
					t.Errorf("%s mds.%d, which has the name of e, does not know who has it", when, i)
				}
			case m != nil:
				t.Errorf("%s mds.%d, which has nothing to do with e any more, has %+v", when, i, m.Subtree)
			}
		}
		for _, x := range []*user{u, v} {
			if x.lookup(root, "d") != d || x.lookup(d, "sub") != sub || x.lookup(sub, "e") != e || x.lookup(e, "f") == 0 || x.lookup(e, "g") == 0 || x.lookup(e, "h") == 0 {
				t.Fatalf("%s something is not where it was", when)
			}
			up := x.must(&wire.Request{Op: wire.OpLookup, Ino: e, Name: ".."})
			if up.Far != nil && up.Far.Ino != sub || up.Far == nil && up.Target.Ino != sub {
				t.Errorf("%s above e is %+v %+v", when, up.Far, up.Target)
			}
		}
		if got := u.vxattr(root, "ceph.dir.rfiles"); got != "3" {
			t.Errorf("%s there are %s files", when, got)
		}
		for _, w := range rk.w { // what one life knows the next one must
			w.crash()
		}
		rk.rest()
	}
	// It can go home from where it is, and go for good.
	for _, f := range []string{"f", "g", "h"} {
		u.must(&wire.Request{Op: wire.OpUnlink, Ino: e, Name: f})
	}
	u.must(&wire.Request{Op: wire.OpRmdir, Ino: sub, Name: "e"})
	rk.rest()
	rk.fsck("in the end")
	return points
}

// While a directory is being divided, a name of it may be on its way between two fragments, and not be found: with the
// directory frozen it stands still all the same, and what it leads to does not come home under it.
func TestANameBetweenFragmentsIsFrozen(t *testing.T) {
	t.Parallel()
	rk := newRanks(t, 1, 2)
	u := rk.user()
	d := u.mkdir(root, "d")
	sub := u.mkdir(d, "sub")
	u.create(sub, "f")
	held := true
	rk.crash = func(int) bool { return held && strings.HasSuffix(rk.log[len(rk.log)-1], "wire.Export at mds.1") }
	tid := u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
	r := rk.w[0].r
	rk.w[0].until("the offer", func() bool { return r.migrator.Phase(d) >= migrate.Offered })
	thawed := false
	if !r.subtrees.WhenThawed(r.cache, &subtree.Row{Subtree: record.Subtree{State: record.Exported, Named: true, Parent: sub, Name: "between"}}, func() { thawed = true }) || thawed {
		t.Error("it is not frozen")
	}
	held = false
	rk.w[0].until("the pin", func() bool { return u.c[0].replies[tid] != nil })
	if !thawed {
		t.Error("nobody hears that it goes on")
	}
}
