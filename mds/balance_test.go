package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/rebalance"
	"github.com/capstan-fs/capstan/wire"
)

// balanced are ranks whose balancer looks every tenth of a second.
func balanced(t *testing.T, seed int64, n int) *ranks {
	rk := newRanks(t, seed, n)
	for _, w := range rk.w {
		w.cfg.Balance, w.cfg.BalanceNs, w.cfg.BalanceGain = true, 1e8, 0.2
		w.r.cfg.Balance, w.r.cfg.BalanceNs, w.r.cfg.BalanceGain = true, 1e8, 0.2
		w.r.initBalancer()
	}
	return rk
}

// busy keeps two users at work in directories, about a third of a processor for each, until cond holds.
func (rk *ranks) busy(us []*user, dirs []wire.Ino, cond func() bool) bool {
	rk.t.Helper()
	for i := range 6000 {
		if cond() {
			return true
		}
		for j, d := range dirs {
			u := us[(i+j)%len(us)]
			for k := range 4 {
				u.lookup(d, fmt.Sprint("f", k))
			}
		}
		rk.w[0].tick(1e6)
	}
	return false
}

// crowd lets users make and remove names in a directory, which keeps a processor busy, until cond holds.
func (rk *ranks) crowd(us []*user, d wire.Ino, cond func() bool) bool {
	rk.t.Helper()
	for i := range 3000 {
		if cond() {
			return true
		}
		u := us[i%len(us)]
		for k := range 2 {
			n := fmt.Sprint("new", i%len(us), k)
			u.create(d, n)
			u.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: n})
		}
		rk.w[0].tick(1e6)
	}
	return false
}

// Two busy directories are on rank 0 and rank 1 has nothing to do: one goes there while two users work in
// both, and nothing else is moved. The balancer says what it did, and the directory has no pin.
func TestABusyDirectoryGoesToAnIdleRank(t *testing.T) {
	rk := balanced(t, 1, 2)
	us := []*user{rk.user(), rk.user()}
	a, b := us[0].mkdir(root, "a"), us[0].mkdir(root, "b")
	files := map[wire.Ino]wire.Ino{a: us[0].create(a, "f0"), b: us[1].create(b, "f0")}
	moved := func() bool { return rk.ownerNow(a) == 1 || rk.ownerNow(b) == 1 }
	if !rk.busy(us, []wire.Ino{a, b}, moved) {
		t.Fatalf("nothing is moved: %+v", rk.w[0].r.BalanceState())
	}
	measured := func() bool {
		h := rk.w[0].r.BalanceState().History
		return len(h) > 0 && strings.Contains(h[0].Outcome, "less busy than without it")
	}
	if !rk.busy(us, []wire.Ino{a, b}, measured) {
		t.Fatalf("it is not measured: %+v", rk.w[0].r.BalanceState())
	}
	end := rk.w[0].r.env.Now + 2e9
	rk.busy(us, []wire.Ino{a, b}, func() bool { return rk.w[0].r.env.Now > end })
	s := rk.w[0].r.BalanceState()
	if s.Counts != (balancer.Counts{Plans: 1, Moves: 1}) || rk.ownerNow(a) == rk.ownerNow(b) {
		t.Errorf("%+v", s)
	}
	rk.rest()
	for d, f := range files {
		if got := us[1].lookup(d, "f0"); got != f || us[0].vxattr(d, pinXattr) != "-1" {
			t.Errorf("%v has f0 %v, should have %v; pin %s", d, got, f, us[0].vxattr(d, pinXattr))
		}
	}
	rk.fsck("in the end")
}

// What a person has pinned stays, and what the balancer cannot know of is asked of: a pin that came since, a rank that is to stop.
func TestTheBalancerRespectsPinsAndRanksThatStop(t *testing.T) {
	rk := balanced(t, 1, 2)
	us := []*user{rk.user(), rk.user()}
	a, b := us[0].mkdir(root, "a"), us[0].mkdir(root, "b")
	us[0].pin(a, 0)
	us[0].pin(b, 0)
	said := func(what string) func() bool {
		return func() bool { return strings.Contains(rk.w[0].r.BalanceState().Said, what) }
	}
	if !rk.busy(us, []wire.Ino{a, b}, said("it is pinned to rank 0")) {
		t.Errorf("%+v", rk.w[0].r.BalanceState())
	}
	for _, d := range []wire.Ino{a, b} {
		us[0].pin(us[0].mkdir(d, "mine"), 0)
		us[0].pin(d, -1)
	}
	below := func() bool {
		h := rk.w[0].r.BalanceState().History
		return len(h) > 0 && strings.Contains(h[0].Outcome, "there is a pinned directory below it")
	}
	if !rk.busy(us, []wire.Ino{a, b}, below) {
		t.Errorf("%+v", rk.w[0].r.BalanceState())
	}
	fewer := rk.fsmap.Clone()
	fewer.MaxRanks, fewer.Epoch = 1, fewer.Epoch+1
	rk.w[0].step(Event{Kind: Maps, FSMap: fewer}) // rank 1 has not heard of it
	end := rk.w[0].r.env.Now + 2e9
	rk.busy(us, []wire.Ino{a, b}, func() bool { return rk.w[0].r.env.Now > end })
	if rk.ownerNow(a) != 0 || rk.ownerNow(b) != 0 {
		t.Error("something was moved")
	}
	if s := rk.w[0].r.BalanceState(); s.Counts.Moves != 0 || slices.ContainsFunc(s.Ranks, func(r balancer.Rank) bool { return r.Rank > 1 }) {
		t.Errorf("%+v", s)
	}
}

// A directory in which several users make so many names that it keeps one rank busy is several ranks' soon, which says
// `capstan balance`; they go on in it and miss nothing. When nobody uses it any more it is one rank's again.
func TestABusyDirectoryIsSharedByRanks(t *testing.T) {
	t.Parallel()
	rk := balanced(t, 1, 3)
	for _, w := range rk.w {
		w.cfg.BalanceNames, w.r.cfg.BalanceNames = 2, 2
		w.r.initBalancer()
	}
	us := []*user{rk.user(), rk.user(), rk.user()}
	d := us[0].mkdir(root, "d")
	names := map[string]wire.Ino{}
	for i := range 12 {
		n := fmt.Sprint("f", i)
		names[n] = us[i%2].create(d, n)
	}
	if !rk.crowd(us, d, func() bool { return rk.away(d) > 3 }) {
		t.Fatalf("it stays with one rank: %+v", rk.w[0].r.BalanceState())
	}
	if h := rk.w[0].r.BalanceState().History; !strings.Contains(h[0].Moves[0].Why, "about 3 clients change names of /d") {
		t.Errorf("%+v", h)
	}
	measured := func() bool {
		h := rk.w[0].r.BalanceState().History
		return len(h) > 0 && h[0].Outcome != "" && h[0].Outcome != "is being measured"
	}
	if !rk.crowd(us, d, measured) {
		t.Fatalf("it is not measured: %+v", rk.w[0].r.BalanceState())
	}
	h := rk.w[0].r.BalanceState().History
	if m := h[0].Moves[0]; !slices.Equal(m.Over, []wire.Rank{0, 1, 2}) || m.End != "moved" || m.Path != "/d" {
		t.Errorf("%+v", h)
	}
	for n, ino := range names {
		if got := us[0].lookup(d, n); got != ino {
			t.Errorf("%q is %v, was %v", n, got, ino)
		}
	}
	rk.w[0].until("its parts to come home", func() bool { return rk.away(d) == 0 })
	if got := us[1].list(d); len(got) != len(names) {
		t.Errorf("it lists %v", got)
	}
	rk.rest()
	rk.fsck("in the end")
}

// What the balancer wants away from a busy rank goes some at a time, in the order in which it was wished for.
func TestABusyRankIsRelievedStepByStep(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	r, most := rk.w[0].r, 0
	var dirs, gone []wire.Ino
	for i := range rebalance.MaxExports + 5 {
		d := u.mkdir(root, fmt.Sprint("d", i))
		u.create(d, "f")
		dirs = append(dirs, d)
	}
	for i, d := range dirs {
		r.balancer.Export(migrate.Move{Ino: d, To: wire.Rank(1 + i%2), Why: "the test wants it"}, func(e errno.Code) {
			if gone = append(gone, d); e != ok {
				t.Errorf("%v stays: errno %d", d, e)
			}
		})
	}
	rk.w[0].until("all to go", func() bool {
		most = max(most, r.subtrees.NumExports())
		return len(gone) == len(dirs)
	})
	if most != rebalance.MaxExports {
		t.Errorf("%d were under way together", most)
	}
	for i, d := range gone { // those under way together may end in any order
		if slices.Index(dirs, d) >= i+rebalance.MaxExports {
			t.Errorf("%v went in this order: %v", dirs, gone)
			break
		}
	}
	for i, d := range dirs {
		if u.lookup(d, "f") == 0 || rk.ownerNow(d) != wire.Rank(1+i%2) {
			t.Errorf("%v is not where it should be", d)
		}
	}
	rk.rest()
	rk.fsck("in the end")
}
