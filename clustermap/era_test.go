package clustermap

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// led returns a map after one more epoch under each of the given leaderships.
func led(m *OSDMap, leaderships ...uint64) *OSDMap {
	for _, id := range leaderships {
		m = m.Next()
		m.SetMaker(Leadership{ID: id})
	}
	return m
}

func seenIn(m *OSDMap) wire.SeenInMap {
	return wire.SeenInMap{Epoch: m.Epoch, MadeBy: m.MadeBy(m.Epoch).ID}
}

func TestAForkShowsAlthoughItsEpochsAreHigher(t *testing.T) {
	image := led((&OSDMap{}).Clone(), 1, 1)
	first, second := led(image, 1, 2), led(image, 3, 3, 3, 4)
	if !second.Lacks(seenIn(first)) || !led(first, 2, 2, 2).Lacks(seenIn(second)) {
		t.Error("one history passes as a later state of the other")
	}
	if first.Lacks(seenIn(image)) || second.Lacks(seenIn(image)) {
		t.Error("a history lacks the part that both share")
	}
	if epoch, forked := second.ForkFrom(first); !forked || epoch != 3 {
		t.Errorf("the fork is at epoch %d (%v), want 3", epoch, forked)
	}
}

func TestOneHistoryNeverLacksItsOwnPast(t *testing.T) {
	past := []*OSDMap{led((&OSDMap{}).Clone(), 0, 0)} // before the upgrade
	for i := range uint64(3 * MaxEras) {
		past = append(past, led(past[len(past)-1], 1+i/2))
	}
	newest := past[len(past)-1]
	if err := newest.Check(); err != nil || len(newest.Eras) != MaxEras {
		t.Fatalf("%d eras: %v", len(newest.Eras), err)
	}
	for _, m := range past {
		ofOlderOSD := wire.SeenInMap{Epoch: m.Epoch}
		if _, forked := newest.ForkFrom(m); forked || newest.Lacks(seenIn(m)) || newest.Lacks(ofOlderOSD) {
			t.Fatalf("epoch %d counts as another history", m.Epoch)
		}
	}
}

func TestErasReachOnlyPeersThatKnowThem(t *testing.T) {
	old := led((&OSDMap{}).Clone(), 1)
	restored := old.Next()
	restored.Eras = nil
	for _, m := range []*OSDMap{led(old, 1), led(old, 2), restored} {
		for level, want := range map[wire.Level][]Era{wire.Level6: nil, wire.Level7: m.Eras} {
			whole, err := DecodeOSDMap(m.EncodeFor(level))
			if err != nil || !slices.Equal(whole.Eras, want) {
				t.Fatalf("level %d gets the map %+v, want the eras %v: %v", level, whole, want, err)
			}
			base, err := DecodeOSDMap(old.EncodeFor(level))
			if err != nil {
				t.Fatal(err)
			}
			var h History
			h.Add(m.ChangesSince(old))
			changes, _ := h.Between(old.Epoch, m.Epoch)
			if next, err := base.ApplyDelta(m.EncodeChanges(changes, level)); err != nil || !next.Equal(whole) {
				t.Errorf("level %d gets %+v from a delta, want the eras %v: %v", level, next, want, err)
			}
		}
	}
}

// The real leader has not changed, so its delta has no eras by which the result could be told apart.
func TestADeltaDoesNotFitTheSameEpochOfAnotherHistory(t *testing.T) {
	image := led((&OSDMap{}).Clone(), 1)
	base, second := led(image, 1), led(image, 2)
	next := led(base, 1)
	delta := next.EncodeChanges(next.ChangesSince(base), wire.Level7)
	if _, err := base.ApplyDelta(delta); err != nil {
		t.Fatal(err)
	}
	if m, err := second.ApplyDelta(delta); err == nil {
		t.Errorf("the two histories are mixed: %+v", m)
	}
}
