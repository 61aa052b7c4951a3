package osd

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// formerMap is the map of an interval whose PG has former members. The first member leads.
func formerMap(interval uint64, former []clustermap.Former, members []wire.OSDID, learners ...wire.OSDID) *clustermap.OSDMap {
	m := testMap(wire.Epoch(interval), interval, members[0], 0, 1, 2)
	all := m.PGs[testPG].InSync
	cfg := clustermap.PGConfig{Interval: interval, Primary: members[0], Former: former}
	for _, id := range members {
		cfg.InSync = append(cfg.InSync, all[id])
	}
	for _, id := range learners {
		cfg.Learners = append(cfg.Learners, all[id])
	}
	m.PGs[testPG] = cfg
	return m
}

func (w *trio) show(m *clustermap.OSDMap) {
	w.asked = nil
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
	w.run(40)
}

func (w *trio) member(id wire.OSDID) clustermap.Member {
	return clustermap.Member{ID: id, UUID: w.stores[id].UUID()}
}

// goOnAlone has osd.0 become active in interval 3 without the others, who have left in this order.
func (w *trio) goOnAlone(left ...wire.OSDID) (former []clustermap.Former) {
	w.t.Helper()
	for _, id := range left {
		former = append(former, clustermap.Former{Member: w.member(id)})
		w.frozen[id] = true
	}
	w.show(formerMap(2, former, []wire.OSDID{0}))
	if len(w.asked) == 0 || w.asked[0].Alone == nil || w.osds[0].Query(w.now)[0].Active {
		w.t.Fatalf("the last member should wait for a mark; the proposals are %+v", w.asked)
	}
	former = slices.Clone(former)
	for i := range former {
		former[i].Since = 3
		former[i].Had = *w.asked[0].Alone
	}
	w.show(formerMap(3, former, []wire.OSDID{0}))
	return former
}

func (w *trio) compared() (ids []wire.OSDID) {
	for _, p := range w.asked {
		for _, mb := range p.Compared {
			ids = append(ids, mb.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (w *trio) serves() bool {
	tid := w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjRead, Len: 3})
	w.run(40)
	_, answered := w.replies[tid]
	return answered
}

func TestANewerCopyIsFoundAfterTheLogWasTrimmed(t *testing.T) {
	w := afterPowerCut(t, 2, 0, 1)
	former := w.goOnAlone(2)
	w.show(formerMap(4, former, []wire.OSDID{0, 1}))
	p := w.osds[0].pgs[testPG]
	p.o.env.LogKeep = 1
	for p.log.Tail().Interval < 4 {
		w.put("other", "x")
	}
	w.frozen[2] = false
	w.show(formerMap(5, former, []wire.OSDID{0, 1}, 2))
	if s := w.osds[0].Query(w.now)[0]; !slices.Equal(s.NewerOn, []wire.OSDID{2}) || w.at(2, "o") != "new" || w.serves() {
		t.Errorf("the learner has %q, and the primary reports %+v", w.at(2, "o"), s)
	}
}

func (w *trio) asksForMark() bool {
	return slices.ContainsFunc(w.asked, func(p Proposal) bool { return p.Alone != nil })
}

func TestTwoOlderDisksDoNotConfirmEachOther(t *testing.T) {
	w := afterPowerCut(t, 2, 0, 1)
	w.frozen[2] = true
	w.configure(2, []wire.OSDID{0, 1, 2})
	former := []clustermap.Former{{Member: w.member(2)}}
	w.show(formerMap(3, former, []wire.OSDID{0, 1}))
	if !w.asksForMark() || w.serves() {
		t.Fatalf("the PG should wait for a mark; the proposals are %+v", w.asked)
	}
	marked := []clustermap.Former{{Member: w.member(2), Since: 4, Had: *w.asked[0].Alone}}
	w.show(formerMap(4, marked, []wire.OSDID{0, 1}))
	if !w.serves() {
		t.Fatal("the marked PG should serve")
	}
	w.frozen[2] = false
	w.show(formerMap(5, marked, []wire.OSDID{0, 1}, 2))
	if s := w.osds[0].Query(w.now)[0]; !slices.Equal(s.NewerOn, []wire.OSDID{2}) || w.at(2, "o") != "new" {
		t.Errorf("the learner has %q, and the primary reports %+v", w.at(2, "o"), s)
	}
}

func TestMembersThatRestartInTurnNeedNoMark(t *testing.T) {
	w := newTrio(t)
	w.put("o", "old")
	w.frozen[2] = true
	former := []clustermap.Former{{Member: w.member(2)}}
	for turn, restarts := range []int{0, 1, 0} {
		w.startFrom(restarts, w.stores[restarts].Image())
		w.show(formerMap(uint64(2+turn), former, []wire.OSDID{0, 1}))
		if w.asksForMark() || !w.serves() {
			t.Fatalf("after the restart of osd.%d, the proposals are %+v", restarts, w.asked)
		}
	}
}

func TestAnIdlePGThatWasWholeAfterAPowerCutNeedsNoMark(t *testing.T) {
	w := afterPowerCut(t, 2)
	w.configure(2, []wire.OSDID{0, 1, 2})
	w.frozen[0] = true
	w.show(formerMap(3, []clustermap.Former{{Member: w.member(0)}}, []wire.OSDID{1, 2}))
	if w.asksForMark() {
		t.Errorf("the proposals are %+v", w.asked)
	}
}

func TestANewerCopyIsKeptAlthoughItIsIncomplete(t *testing.T) {
	w := afterPowerCut(t, 2, 0)
	former := w.goOnAlone(2)
	w.osds[1].pgs[testPG].learner.Invalidate()
	w.show(formerMap(4, former, []wire.OSDID{0}, 1))
	if got := w.at(1, "o"); got != "new" {
		t.Errorf("the learner has %q", got)
	}
}

func TestAFormerMemberAnswersOnlyForItself(t *testing.T) {
	for name, c := range map[string]struct {
		returns    wire.OSDID
		asLearner  bool
		incomplete bool
		want       []wire.OSDID
	}{
		"the first to leave":        {returns: 1, asLearner: true, want: []wire.OSDID{1}},
		"the last to leave":         {returns: 2, asLearner: true, want: []wire.OSDID{2}},
		"the last, outside the PG":  {returns: 2, want: []wire.OSDID{2}},
		"the last, with only parts": {returns: 2, incomplete: true, want: []wire.OSDID{2}},
	} {
		t.Run(name, func(t *testing.T) {
			w := afterPowerCut(t, 2)
			former := w.goOnAlone(1, 2)
			w.frozen[c.returns] = false
			if c.incomplete {
				w.osds[c.returns].pgs[testPG].learner.Invalidate()
			}
			var learners []wire.OSDID
			if c.asLearner {
				learners = append(learners, c.returns)
			}
			w.show(formerMap(4, former, []wire.OSDID{0}, learners...))
			if got := w.compared(); !slices.Equal(got, c.want) || w.osds[c.returns].pgs[testPG].learner.Started() {
				t.Errorf("%v count as compared, want %v; the copy must not be filled before the monitors know", got, c.want)
			}
		})
	}
}

func TestADiskThatForgotElsewhereServesNothingAlone(t *testing.T) {
	w := afterPowerCut(t, 2, 0)
	former := w.goOnAlone(2)
	if !w.serves() {
		t.Fatal("an unconfirmed PG should serve")
	}
	w.osds[0].get(wire.PGID{Pool: testPG.Pool + 1}).standing.Forgot()
	if w.serves() {
		t.Error("it serves from a disk that has forgotten writes")
	}
	removed := formerMap(3, former, []wire.OSDID{0})
	removed.Epoch++
	delete(removed.OSDs, 2)
	before := len(w.replies)
	w.show(removed)
	if len(w.replies) == before {
		t.Error("the read still waits after the other OSD was removed")
	}
}

func TestNothingIsServedWhileAnOSDRefusesTheMap(t *testing.T) {
	w := newTrio(t)
	w.put("o", "old")
	m := formerMap(2, nil, []wire.OSDID{0, 1})
	refuser := m.OSDs[2]
	refuser.RefusesMap = true
	m.OSDs[2] = refuser
	w.show(m)
	if w.serves() {
		t.Error("the read is answered")
	}
}

func TestAnIncompleteLastMemberCountsAsEmpty(t *testing.T) {
	w := newTrio(t)
	w.put("o", "old")
	w.put("o", "new")
	w.osds[0].pgs[testPG].learner.Invalidate()
	w.stores[0].Commit(-1)
	w.startFrom(0, w.stores[0].Image())
	former := w.goOnAlone(2)
	w.frozen[2] = false
	w.show(formerMap(4, former, []wire.OSDID{0}, 2))
	if s := w.osds[0].Query(w.now)[0]; !slices.Equal(s.NewerOn, []wire.OSDID{2}) || w.serves() {
		t.Errorf("the whole copy should count as newer; the primary reports %+v", s)
	}
	if w.osds[0].pgs[testPG].learner.Whole() {
		t.Error("the incomplete copy has become whole, so the log alone would refill it")
	}
}

func TestMembersOfARestingPGStoreThatItsLastWriteIsCommitted(t *testing.T) {
	w := newTrio(t)
	w.put("o", "only")
	w.osds[0].cfg.AnnounceNs = 1
	w.run(40)
	last := w.osds[0].pgs[testPG].log.Last()
	for i, s := range w.stores {
		if got := s.Image().Log(testPG).Committed; got != last {
			t.Errorf("osd.%d has stored %v as committed, want %v", i, got, last)
		}
	}
}

func TestAPGThatNeedsAFormerMemberWaitsAndTakesItsLastEntryForNewer(t *testing.T) {
	for _, needed := range []bool{false, true} {
		w := afterPowerCut(t, 1, 0, 1) // osd.2 does not know that its one further entry is committed
		w.frozen[2] = true
		marked := []clustermap.Former{{Member: w.member(2), Since: 2, Had: w.osds[0].pgs[testPG].log.Last(), Needed: needed}}
		w.show(formerMap(2, marked, []wire.OSDID{0, 1}))
		if w.serves() == needed {
			t.Errorf("needed %v, and the primary reports %+v", needed, w.osds[0].Query(w.now)[0])
		}
		w.frozen[2] = false
		w.show(formerMap(3, marked, []wire.OSDID{0, 1}, 2))
		if s := w.osds[0].Query(w.now)[0]; slices.Contains(s.NewerOn, 2) != needed {
			t.Errorf("needed %v, and after the return the primary reports %+v", needed, s)
		}
	}
}
