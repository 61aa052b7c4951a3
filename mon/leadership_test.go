package mon

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func leadAs(t *testing.T, s State, id uint64) *stage {
	g := newStage(t, s, true)
	g.l.SetLeadership(clustermap.Leadership{ID: id})
	return g
}

func TestMonitorsRecordTheRefusalOfAnotherHistoryWithLowerNumbers(t *testing.T) {
	w := newWorld(t, 3)
	w.do(&Finalize{Level7: true})
	first, second := leadAs(t, w.s, 1), leadAs(t, w.s, 2)
	first.boot(2, 1, 2)
	second.boot(0, 1, 2)
	second.boot(1, 1, 2)
	refuse := func(m *clustermap.OSDMap) []wire.OSDID {
		seen := &wire.SeenInMap{Epoch: m.Epoch, MadeBy: m.MadeBy(m.Epoch).ID}
		second.step(Message{From: 1, Msg: &wire.OSDNote{ID: 2, Refuses: seen}})
		return second.s.OSD.Refusers()
	}
	if got := refuse(second.s.OSD); got != nil {
		t.Fatalf("%v refuse the history that they have seen", got)
	}
	if got := refuse(first.s.OSD); !slices.Equal(got, []wire.OSDID{2}) {
		t.Errorf("the refusers are %v", got)
	}
}

func TestAnEraBeginsWithALeadersFirstChangeOfTheMap(t *testing.T) {
	w := newWorld(t, 3)
	w.do(&Finalize{Level7: true})
	g := leadAs(t, w.s, 1)
	g.step(Gone{})
	if g.s.OSD != w.s.OSD {
		t.Error("an election alone has changed the map")
	}
	snapshot, err := DecodeState(g.s.Encode())
	if err != nil {
		t.Fatal(err)
	}
	follower, err := snapshot.Apply(bootOf(0, 1, 2))
	want := []clustermap.Era{{First: w.s.OSD.Epoch + 1, Leadership: clustermap.Leadership{ID: 1}}}
	if err != nil || !slices.Equal(follower.OSD.Eras, want) {
		t.Errorf("a monitor that starts from a snapshot has the eras %v, want %v: %v", follower.OSD.Eras, want, err)
	}
}

func TestErasBeginWhenTheUpgradeIsFinalized(t *testing.T) {
	w := newWorld(t, 3)
	w.do(&Finalize{Level4: true})
	g := leadAs(t, w.s, 1)
	g.boot(0, 1, 2)
	if g.did("leadership") {
		t.Fatal("monitors of 0.6.0 could not read the log")
	}
	g.wait = append(g.wait, Proposal{Change: &Finalize{Level7: true}})
	g.commit()
	g.boot(1, 1, 2)
	if m := g.s.OSD; m.MadeBy(m.Epoch).ID != 1 {
		t.Errorf("the eras are %v at epoch %d", m.Eras, m.Epoch)
	}
}
