package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/retire"
	"github.com/capstan-fs/capstan/wire"
)

// want says how many ranks there should be.
func (rk *ranks) want(n uint32) {
	rk.fsmap = rk.fsmap.Clone()
	rk.fsmap.MaxRanks = n
	for _, w := range rk.w {
		if !w.dead {
			w.hearMap()
		}
	}
}

// Ranks that there should not be any more hand over what they have, one below the other's, in use, pinned and
// locked, also when one dies on the way; then they stop.
func TestRanksThatAreToStopHandOverWhatTheyHave(t *testing.T) {
	t.Parallel()
	for _, dies := range []wire.Rank{wire.NoRank, 0, 1, 2} {
		rk := newRanks(t, int64(dies)+5, 3)
		u, v, w := rk.user(), rk.user(), rk.user()
		d, e := u.mkdir(root, "d"), u.mkdir(root, "e")
		in := rk.fill(u, v, d)
		u.pin(d, 1)
		u.pin(e, 2)
		rk.rest()
		u.create(e, "f")
		u.at[in.deep] = 1
		deeper := u.mkdir(in.deep, "deeper")
		if rep := u.pin(deeper, 2); rep.Errno != 0 {
			t.Fatal(rep.Errno)
		}
		rk.rest()
		u.create(deeper, "g")
		for _, x := range []*user{u, v, w} {
			x.at[in.h] = 1
		}
		ls := rk.lockFile(in.h, u, v, w)
		rk.events = 0
		rk.crash = func(at int) bool {
			if at != 12 || dies == wire.NoRank {
				return false
			}
			rk.w[dies].crash()
			return true
		}
		rk.want(1)
		rk.w[0].until("the others have stopped", func() bool {
			for _, w := range rk.w[1:] {
				if w.dead || w.r.Owned()+w.r.subtrees.Len() > 0 || w.r.State() != clustermap.RankStopping && w.r.State() != clustermap.RankStopped {
					return false
				}
			}
			return true
		})
		rk.crash = nil
		for _, x := range []*user{u, v, w} { // as clients do of whom there is not any more
			for ino, at := range x.at {
				if at != 0 {
					x.at[ino] = 0
				}
			}
		}
		ls.serve(rk)
		if u.lookup(deeper, "g") == 0 || u.lookup(e, "f") == 0 {
			t.Error("something is gone")
		}
		rk.fsck("in the end")
	}
}

// What was pinned to a rank that has stopped goes back to it when there is that rank again, also if nobody had it in memory.
func TestPinsCountAgainWhenTheirRankIsThereAgain(t *testing.T) {
	for _, forgotten := range []bool{false, true} {
		rk := newRanks(t, 5, 2)
		u := rk.user()
		d := u.mkdir(root, "d")
		u.create(d, "f")
		u.pin(d, 1)
		rk.rest()
		rk.want(1)
		one := rk.w[1]
		one.until("rank 1 has stopped", func() bool { return one.r.Owned()+one.r.subtrees.Len() == 0 && one.r.State() == clustermap.RankStopped })
		u.at[d] = 0
		if rk.owner(d) != 0 {
			t.Fatalf("the directory is at mds.%d", rk.owner(d))
		}
		if forgotten {
			rk.w[0].crash()
			rk.rest()
		}
		there := rk.fsmap
		rk.fsmap = there.Clone()
		delete(rk.fsmap.Ranks, 1) // no daemon has it for a while
		one.alone = true
		one.crash()
		rk.want(2)
		rk.settled()
		rk.fsmap, one.alone = there, false
		rk.want(2)
		rk.rest()
		v := rk.user()
		if v.lookup(v.lookup(root, "d"), "f") == 0 {
			t.Error("the file is gone")
		}
		rk.settled()
		if rk.owner(d) != 1 {
			t.Errorf("forgotten %v: the directory is at mds.%d, pinned to mds.1", forgotten, rk.owner(d))
		}
		rk.fsck("in the end")
	}
}

// So does a directory below one that goes back to another rank: it goes along, and on from there.
func TestAPinBelowAPinCountsAgain(t *testing.T) {
	rk := newRanks(t, 5, 3)
	u := rk.user()
	d := u.mkdir(root, "d")
	e := u.mkdir(d, "e")
	u.create(e, "f")
	u.pin(d, 1)
	u.pin(e, 2)
	rk.rest()
	rk.want(1)
	rk.w[0].until("two ranks have stopped", func() bool {
		return rk.w[1].r.State() == clustermap.RankStopped && rk.w[2].r.State() == clustermap.RankStopped
	})
	rk.want(3)
	rk.w[1].crash()
	rk.w[2].crash()
	rk.rest()
	v := rk.user()
	if v.lookup(v.lookup(v.lookup(root, "d"), "e"), "f") == 0 {
		t.Error("the file is gone")
	}
	rk.settled()
	for n, want := range [][2]bool{{}, {true, false}, {false, true}} {
		if got := [2]bool{rk.w[n].r.KnownAs(d) != nil, rk.w[n].r.KnownAs(e) != nil}; got != want {
			t.Errorf("mds.%d has /d, pinned to mds.1, and /d/e, pinned to mds.2: %v", n, got)
		}
	}
	rk.fsck("in the end")
}

// The last rank but one gives what it has to rank 0, which dies before those come who have files open there: its next
// life purges nothing at first, though it is the only rank that there should be.
func TestAnOpenFileOutlivesTheLastHandOver(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	u.pin(d, 1)
	rk.rest()
	f := u.create(d, "f")
	open := &wire.Request{Op: wire.OpOpen, Ino: f, Want: caps.FileRd | caps.FileShared}
	u.must(open)
	rk.want(1)
	rk.rest()
	if own := rk.owner(d); own != 0 {
		t.Fatalf("mds.%d has it", own)
	}
	rk.w[0].crash()
	rk.w[0].until("its next life", func() bool { return !rk.w[0].dead && rk.w[0].r.State() == clustermap.RankActive })
	v.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: "f"})
	rk.rest()
	u.must(open)
}

// Who did not hear what came of a change asks again. A rank that is to stop stays for that long: rank 0 would do it for
// the second time.
func TestARankStopsWhenItsAnswersHaveArrived(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	d := u.mkdir(root, "d")
	u.pin(d, 1)
	rk.rest()
	u.mkdir(d, "x")
	w := rk.w[1]
	answered := w.now
	rk.want(1)
	w.until("the rank has stopped", func() bool { return w.r.State() == clustermap.RankStopping || w.r.State() == clustermap.RankStopped })
	if took := w.now - answered; took < retire.LingerNs/2 {
		t.Errorf("it stopped %d ms after an answer", took/1e6)
	}
	rk.fsck("in the end")
}

// A rank that is to stop cannot give its directory away yet. The part of it that the rank has that is to get it, and that nobody
// uses, does not go there meanwhile: it would come back at once, and the directory never rest.
func TestAPartDoesNotGoToARankThatIsToStop(t *testing.T) {
	rk := newRanks(t, 1, 2)
	for _, w := range rk.w {
		w.cfg.BalanceNs = 1e8
		w.crash()
	}
	rk.rest()
	u := rk.user()
	d := u.mkdir(root, "d")
	u.create(d, "f")
	u.pin(d, 1)
	rk.rest()
	if !rk.spread(d, 0) || rk.away(d) == 0 {
		t.Fatal("it does not go")
	}
	leaves, parts := rk.w[1], rk.away(d)
	full := func(yes bool) { leaves.step(Event{Kind: Maps, OSDMap: &clustermap.OSDMap{Full: yes}}) }
	full(true)
	rk.want(1)
	for range 3 { // 12 s
		rk.rest()
	}
	if n := rk.away(d); n != parts {
		t.Errorf("%d of %d parts have gone to a rank that is to stop", parts-n, parts)
	}
	full(false)
	leaves.until("it has stopped", func() bool { return leaves.r.State() == clustermap.RankStopped })
	rk.fsck("in the end")
}
