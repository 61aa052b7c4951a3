package osd

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// startFrom replaces an OSD with a new core on an image of its disk.
func (w *trio) startFrom(i int, image *MemStore) {
	cfg := w.osds[i].cfg
	cfg.Stored = func(pg wire.PGID, seq uint64, _ error) {
		w.osds[i].Step(&Event{Kind: EvStored, Now: w.now, PG: pg, Seq: seq})
	}
	w.stores[i] = image
	w.caches[i] = &coldStore{MemStore: image, cached: map[string]bool{}}
	w.osds[i] = New(cfg, w.caches[i], w.now)
}

// configure begins an interval in which all OSDs are up, and the first member leads.
func (w *trio) configure(interval uint64, members []wire.OSDID, learners ...wire.OSDID) {
	w.show(formerMap(interval, nil, members, learners...))
}

// afterPowerCut returns a trio that has written "old" and then, so many times, "new". All have
// restarted, and the disks of the forgetful ones have only "old".
func afterPowerCut(t *testing.T, writes int, forgetful ...int) *trio {
	w := newTrio(t)
	w.put("o", "old")
	images := map[int]*MemStore{}
	for _, i := range forgetful {
		images[i] = w.stores[i].Image()
	}
	for range writes {
		w.put("o", "new")
	}
	for i := range w.osds {
		if images[i] == nil {
			images[i] = w.stores[i].Image()
		}
		w.startFrom(i, images[i])
	}
	return w
}

func (w *trio) wantOnlyDropOf(id wire.OSDID) {
	w.t.Helper()
	other := func(p Proposal) bool { return len(p.InSync) != 2 || acting.Contains(p.InSync, id) }
	if len(w.asked) == 0 || slices.ContainsFunc(w.asked, other) {
		w.t.Errorf("osd.%d should leave; the proposals are %+v", id, w.asked)
	}
}

func TestTheOlderCopyLeaves(t *testing.T) {
	for name, c := range map[string]struct {
		writes    int
		forgetful []int
		reported  uint64
	}{
		"the primary lacks the last write":    {1, []int{0}, 0}, // as after any power cut
		"the primary lacks a committed write": {2, []int{0}, 1},
		"a member lacks a committed write":    {2, []int{1}, 1},
		"both lack it":                        {2, []int{0, 1}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterPowerCut(t, c.writes, c.forgetful...)
			w.configure(2, []wire.OSDID{0, 1, 2})
			w.wantOnlyDropOf(wire.OSDID(c.forgetful[0]))
			if got := w.at(2, "o"); got != "new" {
				t.Errorf("osd.2 has %q", got)
			}
			if got := w.osds[c.forgetful[0]].Stats().Forgotten; got != c.reported {
				t.Errorf("%d PGs are reported as forgotten, want %d", got, c.reported)
			}
		})
	}
}

func TestAnOlderDiskIsReportedAlthoughItStartsAfterItsDrop(t *testing.T) {
	for want, forgetful := range [][]int{nil, {2}} {
		w := afterPowerCut(t, 2, forgetful...)
		w.frozen[2] = true
		w.configure(2, []wire.OSDID{0, 1, 2})
		w.configure(3, []wire.OSDID{0, 1})
		w.put("o", "newest")
		w.frozen[2] = false
		w.configure(4, []wire.OSDID{0, 1}, 2)
		if got := w.osds[2].Stats().Forgotten; got != uint64(want) || w.at(2, "o") != "newest" {
			t.Errorf("%d PGs are reported as forgotten, want %d; it has %q", got, want, w.at(2, "o"))
		}
	}
}

func TestALearnerWhoseLogHasBegunAnewIsNotReported(t *testing.T) {
	w := afterPowerCut(t, 2, 2)
	w.frozen[2] = true
	w.configure(2, []wire.OSDID{0, 1, 2})
	w.configure(3, []wire.OSDID{0, 1}, 2) // any primary may have reset its log here
	w.frozen[2] = false
	w.configure(4, []wire.OSDID{0, 1}, 2)
	if got := w.osds[2].Stats().Forgotten; got != 0 {
		t.Errorf("%d PGs are reported as forgotten", got)
	}
}

// A write in flight at a power cut must not shrink the in-sync set to the one OSD that has it.
func TestAnEntryThatTwoMembersLackIsCut(t *testing.T) {
	w := afterPowerCut(t, 1, 0, 1)
	w.configure(2, []wire.OSDID{0, 1, 2})
	if got := w.at(2, "o"); got != "old" || len(w.asked) > 0 {
		t.Errorf("osd.2 has %q; the proposals are %+v", got, w.asked)
	}
}

func TestAnIncompleteMemberLeaves(t *testing.T) {
	for _, id := range []wire.OSDID{0, 1} {
		w := newTrio(t)
		w.put("o", "old")
		w.osds[id].pgs[testPG].learner.Invalidate()
		w.stores[id].Commit(-1)
		w.startFrom(int(id), w.stores[id].Image())
		w.configure(2, []wire.OSDID{0, 1, 2})
		w.wantOnlyDropOf(id)
	}
}

func TestAnOlderPrimaryDoesNotFillANewerLearner(t *testing.T) {
	w := afterPowerCut(t, 2, 0)
	w.configure(2, []wire.OSDID{0})
	w.configure(3, []wire.OSDID{0}, 2)
	tid := w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjRead, Len: 3})
	w.run(40)
	if _, answered := w.replies[tid]; answered {
		t.Error("the older copy is served")
	}
	if s := w.osds[0].Query(w.now)[0]; !slices.Equal(s.NewerOn, []wire.OSDID{2}) || w.at(2, "o") != "new" {
		t.Errorf("the learner has %q, and the primary reports %+v", w.at(2, "o"), s)
	}
	w.configure(4, []wire.OSDID{0}) // the operator has chosen the older copy
	if got, errno := w.get("o"); got != "old" {
		t.Errorf("read %q, errno %d", got, errno)
	}
}
