package load

import (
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
	tr.Add(0, Request{Dir: left, Counter: dirs[left]})
	tr.Add(0, Request{Dir: right, Counter: dirs[right], Mutates: true})
	all, _ := tr.Total(0)
	tr.Sum(&env.Env{Now: 1e9})
	if got := tr.Hottest(); !slices.Equal(got, []wire.Ino{top, right, left}) {
		t.Errorf("hottest: %v", got)
	}
	if own, subtree := tr.Of(dirs[top]); own != 0 || subtree != all/2 || all == 0 {
		t.Errorf("after a half-life the root has %g and %g of %g", own, subtree, all)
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
	for i := depth - 1; i >= 0; i-- {
		tr.Add(0, Request{Dir: wire.FirstFreeIno + wire.Ino(i), Counter: &dirs.counters[i]})
	}
	tr.Sum(e)
	for ; e.StepWork() > 0; e.RunJobs() {
		if e.StepWork() > env.TurnWork {
			t.Fatalf("a step did %d units", e.StepWork())
		}
		e.BeginStep()
	}
	all, _ := tr.Total(0)
	if _, subtree := tr.Of(&dirs.counters[0]); subtree != all || dirs.asked != depth {
		t.Errorf("the top has %g of %g, after %d visits", subtree, all, dirs.asked)
	}
	if hot := tr.Hottest(); len(hot) != wire.MaxLoadDirs || hot[0] != wire.FirstFreeIno || !slices.IsSorted(hot) {
		t.Errorf("hottest: %v", hot)
	}
}
