package load

import (
	"math"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

func TestClientsAreCountedAndForgotten(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 10, 40, 100, 200} {
		var c clientSet
		for range 3 {
			for i := range n {
				c.add(5, uint64(1000+i))
			}
		}
		if got := int(c.count(5)); got < n-n/5 || got > n+n/5 {
			t.Errorf("%d clients count as %d", n, got)
		}
		if got := int(c.count(5 + windowEpochs)); got < n-n/5 {
			t.Errorf("%d clients count as %d soon after", n, got)
		}
		if got := c.count(5 + 3*windowEpochs); got != 0 {
			t.Errorf("%d clients still count as %d long after", n, got)
		}
	}
	for i := range uint64(1000) {
		var c clientSet
		seen := uint32(0)
		for epoch := range uint32(4 * windowEpochs) {
			c.add(epoch, i)
			c.add(epoch, i*i+7)
			seen = max(seen, c.count(epoch))
		}
		if seen != 2 {
			t.Errorf("clients %d and %d count as %d", i, i*i+7, seen)
		}
	}
}

const top, left, right = wire.RootIno, wire.FirstFreeIno, wire.FirstFreeIno + 1

type tree map[wire.Ino]*Counter

func (tree) HalfLifeNs() int64               { return 1e9 }
func (t tree) Counter(dir wire.Ino) *Counter { return t[dir] }
func (tree) Parent(dir wire.Ino) wire.Ino    { return map[wire.Ino]wire.Ino{left: top, right: top}[dir] }

func TestLoadSumsUpTheTreeAndDecays(t *testing.T) {
	dirs := tree{top: {}, left: {}, right: {}}
	tr := New(dirs)
	tr.EndStep(0, 0, 0)
	tr.Add(Work{Dir: left, Counter: dirs[left]})
	tr.EndStep(0, 100e3, 100e3)
	tr.Add(Work{Dir: right, Counter: dirs[right], Mutates: true})
	tr.EndStep(0, 200e3, 200e3)
	all, _ := tr.Total(0)
	tr.Sum(&env.Env{Now: 1e9})
	if got := tr.Hottest(); !slices.Equal(got, []wire.Ino{top, right, left}) {
		t.Errorf("hottest: %v", got)
	}
	if use := tr.Of(dirs[top]); use.Own != 0 || use.Subtree != all/2 || all == 0 {
		t.Errorf("after a half-life the root has %g and %g of %g", use.Own, use.Subtree, all)
	}
	tr.Sum(&env.Env{Now: 10e9})
	if got := tr.Hottest(); len(got)+len(tr.active) > 0 {
		t.Errorf("idle directories are kept: %v", tr.active)
	}
}

// chain has each directory below the one before it, and counts how often it is asked for a parent.
type chain struct {
	counters []Counter
	asked    int
}

func (*chain) HalfLifeNs() int64 { return 1e9 }

func (c *chain) Counter(dir wire.Ino) *Counter { return &c.counters[dir-wire.FirstFreeIno] }

func (c *chain) Parent(dir wire.Ino) wire.Ino {
	c.asked++
	if dir == wire.FirstFreeIno {
		return 0
	}
	return dir - 1
}

func TestDeepChainIsSummedOnceAndInTurns(t *testing.T) {
	const depth = 10_000
	dirs, e := &chain{counters: make([]Counter, depth)}, &env.Env{}
	tr := New(dirs)
	tr.EndStep(0, 0, 0)
	for i := depth - 1; i >= 0; i-- {
		tr.Add(Work{Dir: wire.FirstFreeIno + wire.Ino(i), Counter: &dirs.counters[i]})
	}
	tr.EndStep(0, 0, 0)
	tr.Sum(e)
	for ; e.StepWork() > 0; e.RunJobs() {
		if e.StepWork() > env.TurnWork {
			t.Fatalf("a step did %d units", e.StepWork())
		}
		e.BeginStep()
	}
	all, _ := tr.Total(0)
	if subtree := tr.Of(&dirs.counters[0]).Subtree; subtree != all || dirs.asked != depth {
		t.Errorf("the top has %g of %g, after %d visits", subtree, all, dirs.asked)
	}
	if hot := tr.Hottest(); len(hot) != wire.MaxLoadDirs || hot[0] != wire.FirstFreeIno || !slices.IsSorted(hot) {
		t.Errorf("hottest: %v", hot)
	}
}

// steadily runs ten seconds in which the daemon is 80 % busy, and calls each in every millisecond.
func steadily(tr *Tracker, each func(now int64)) {
	for now := int64(0); now <= 10e9; now += 1e6 {
		tr.EndStep(now, 10e3, 800e3)
		each(now)
	}
	tr.Sum(&env.Env{Now: 10e9})
}

func near(got, want float64) bool { return math.Abs(got-want) < 0.02*want }

func TestDirectoriesShareTheBusyTimeByTheirSteps(t *testing.T) {
	dirs := tree{top: {}, left: {}, right: {}}
	tr := New(dirs)
	steadily(tr, func(now int64) {
		tr.Add(Work{Dir: left, Counter: dirs[left], Answered: true, Mutates: true, Client: 1})
		tr.EndStep(now, 30e3, 0)
		tr.Add(Work{Dir: right, Counter: dirs[right]})
		tr.EndStep(now, 10e3, 0)
	})
	if l, r := tr.Of(dirs[left]), tr.Of(dirs[right]); !near(l.Subtree, 0.6) || !near(l.Changes, 0.6) || !near(r.Subtree, 0.2) {
		t.Errorf("loads: %+v and %+v", l, r)
	}
	if requests, _ := tr.Rates(); !near(requests, 1000) {
		t.Errorf("%g requests a second", requests)
	}
}

func TestWorkForNoClientIsNoLoad(t *testing.T) {
	tr := New(tree{})
	steadily(tr, func(now int64) {
		if now%1e9 == 0 {
			tr.Add(Work{})
		}
	})
	if all, _ := tr.Total(10e9); all > 0.01 {
		t.Errorf("a request a second makes a load of %g", all)
	}
}

func TestRenamesCrossOnlyTheSubtreesThatLackOneEnd(t *testing.T) {
	dirs := tree{top: {}, left: {}, right: {}}
	tr := New(dirs)
	steadily(tr, func(int64) {
		tr.Add(Work{Dir: left, Counter: dirs[left], OtherDir: right, Mutates: true, Client: 1})
		tr.Add(Work{Dir: right, Counter: dirs[right], Mutates: true, Client: 2})
	})
	whole, part := tr.Of(dirs[top]), tr.Of(dirs[right])
	if whole.Crossing != 0 || !near(part.Crossing, 0.4) || !whole.SeveralWriters || part.SeveralWriters {
		t.Errorf("the parent has %+v, and the target %+v", whole, part)
	}
}

func TestAParentInheritsTheLoadOfARemovedDirectory(t *testing.T) {
	dirs := tree{top: {}, left: {}}
	tr := New(dirs)
	steadily(tr, func(int64) { tr.Add(Work{Dir: left, Counter: dirs[left]}) })
	tr.Add(Work{Dir: top, Counter: dirs[top], Removed: dirs[left]})
	tr.EndStep(10e9, 10e3, 0)
	if parent, gone := tr.Of(dirs[top]).Own, tr.Of(dirs[left]).Own; !near(parent, 0.8) || gone != 0 {
		t.Errorf("the parent has %g, and the removed directory %g", parent, gone)
	}
}
