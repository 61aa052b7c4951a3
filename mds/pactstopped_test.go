package mds

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// stops lets mds.2 stop for good while mds.1 is away, and brings that one back.
func (w *pactWorld) stops() {
	rk, one, two := w.rk, w.rk.w[1], w.rk.w[2]
	rk.want(2)
	one.until("mds.2 to stop", func() bool {
		return two.r.State() == clustermap.RankStopping || two.r.State() == clustermap.RankStopped
	})
	for rk.progress() {
	}
	rk.fsmap = rk.fsmap.Clone()
	rk.fsmap.Ranks[2] = clustermap.RankInfo{State: clustermap.RankStopped, Created: true, InoRanges: []uint64{3}}
	two.dead, two.alone, one.alone = true, true, false
	rk.want(2)
	one.until("mds.1 to be back", func() bool { return !one.dead && one.r.State() == clustermap.RankActive })
	rk.rest()
	if one := one.r; one.txns.Coordinator.Len()+len(one.txns.Parts()) > 0 || one.subtrees.Len() != 1 { // its own directory's name is mds.0's
		rk.t.Errorf("mds.1 still has %d decisions, %d parts and %d moves", one.txns.Coordinator.Len(), len(one.txns.Parts()), one.subtrees.Len())
	}
}

// dies lets mds.1 die, without a successor as yet, when that is about to happen.
func (w *pactWorld) dies(when string) {
	w.rk.crash = func(int) bool {
		if !strings.Contains(w.rk.log[len(w.rk.log)-1], when) {
			return false
		}
		w.rk.crash, w.rk.w[1].alone = nil, true
		w.rk.w[1].crash()
		return true
	}
}

// A rank has done its part of a rename, and stops for good while the one that decided is away. That one does not wait
// to hear of it for ever: it could not stop itself.
func TestADecisionIsForgottenWhenItsRankHasStopped(t *testing.T) {
	w := newPactWorld(t, 1, 3)
	w.file("d1/f")
	w.rk.rest()
	w.dies("wire.PartDone at mds.1")
	w.must(w.rename("d1/f", "d2/g", 0))
	w.rk.w[0].until("mds.1 to be away", func() bool { return w.rk.w[1].dead })
	w.stops()
}

// The word that a part is done is lost, as when the session that it was said in begins anew just then. It is asked for
// again: who keeps a decision cannot stop.
func TestADecisionIsToldUntilItsEndIsHeard(t *testing.T) {
	w := newPactWorld(t, 1, 3)
	w.file("d1/f")
	w.must(w.rename("d1/f", "d2/f", 0)) // the ranks have sessions now
	w.rk.rest()
	lost := 0
	w.rk.lose = func(m wire.Message) bool {
		if _, done := m.(*wire.PartDone); !done || lost > 0 {
			return false
		}
		lost++
		return true
	}
	w.must(w.rename("d2/f", "d1/g", 0))
	w.rk.rest()
	if n := w.rk.w[2].r.txns.Coordinator.Len(); lost == 0 || n > 0 {
		t.Errorf("%d words were lost, and mds.2 still has %d decisions", lost, n)
	}
}

// … or one that had promised its part is away when the rank that was to decide gives up, and stops. It comes back all
// the same.
func TestAPromiseEndsWhenWhoWasToDecideHasStopped(t *testing.T) {
	w := newPactWorld(t, 1, 3)
	w.file("d2/f")
	w.rk.rest()
	w.dies("wire.Prepared at mds.2")
	c := w.v.c[2]
	c.ask(w.rename("d2/f", "d1/g", 0))
	w.rk.w[0].until("mds.1 to be away", func() bool { return w.rk.w[1].dead })
	delete(w.rk.mail, [2]wire.Rank{1, 2}) // else the rename may commit, and mds.1 is waited for
	c.post(0, &wire.SessionClose{})
	w.stops()
}

// So it is with a directory that mds.2 had offered to the rank that is away, or had got back from it.
func TestNobodyWaitsForAStoppedRanksWordAboutADirectory(t *testing.T) {
	for _, back := range []bool{false, true} {
		w := newPactWorld(t, 1, 3)
		s := w.u.mkdir(w.d[2], "s")
		c, to := w.v.c[2], "1"
		if back {
			w.u.pin(s, 1)
			c, to = w.v.c[1], "-1"
			w.rk.rest()
			w.dies("wire.ImportEnded at mds.1")
		} else {
			w.rk.rest()
			w.dies("wire.Imported at mds.2")
		}
		c.ask(&wire.Request{Op: wire.OpSetxattr, Ino: s, Xname: pinXattr, Xval: []byte(to)})
		w.rk.w[0].until("mds.1 to be away", func() bool { return w.rk.w[1].dead })
		if !back {
			delete(w.rk.mail, [2]wire.Rank{1, 2}) // else it has the directory, and is waited for
			c.post(0, &wire.SessionClose{})
		}
		w.stops()
		w.u.at[w.d[2]], w.u.at[s] = 0, 1
		if rep := w.u.ask(&wire.Request{Op: wire.OpGetattr, Ino: s}); rep.Errno != 0 || w.u.at[s] != 0 {
			t.Errorf("back %v: errno %d of mds.%d", back, rep.Errno, w.u.at[s])
		}
	}
}

// … or what it had asked for last comes when it has stopped, or waits for a lock then: nobody is left to decide, and the part is not promised.
func TestAStoppedRankIsPromisedNothing(t *testing.T) {
	for _, late := range []bool{false, true} {
		w := newPactWorld(t, 1, 2)
		w.file("d0/f")
		w.rk.rest()
		r := w.rk.w[0].r
		stop := func() {
			m := w.rk.fsmap.Clone()
			m.Ranks[1] = clustermap.RankInfo{State: clustermap.RankStopped, Created: true, InoRanges: []uint64{2}}
			w.rk.w[0].step(Event{Kind: Maps, FSMap: m})
		}
		ask := &wire.Prepare{ID: 77, Op: wire.OpLink, Inodes: []wire.InodeChange{{Ino: w.ino["d0/f"], Got: wire.NameAt{Dir: w.d[1], Name: "g", At: 1}}}, First: true}
		from := Event{Kind: FromPeer, Rank: 1, Instance: w.rk.w[1].cfg.Instance, Msg: ask}
		if late {
			stop()
			w.rk.w[0].step(from)
		} else {
			w.u.must(&wire.Request{Op: wire.OpGetattr, Ino: w.ino["d0/f"], Mask: wire.MaskAll})
			w.u.c[0].passive = true
			w.rk.w[0].step(from)
			if len(r.txns.Parts()) != 1 || r.txns.Parts()[0].Prepared() {
				t.Fatal("it does not wait for a lock")
			}
			stop()
		}
		if len(r.txns.Parts()) != 0 {
			t.Errorf("late %v: the part is kept", late)
		}
	}
}
