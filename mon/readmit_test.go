package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestAReadmissionGivesUpOnlyTheHistoryThatWasRefused(t *testing.T) {
	w := newWorld(t, 3)
	w.down(2)
	w.refuses(EINVAL, &osdReadmit{ID: 2})
	refusal := func(epoch wire.Epoch) *NoteOSD {
		return &NoteOSD{OSDNote: wire.OSDNote{ID: 2, Refuses: &wire.SeenInMap{Epoch: epoch, MadeBy: 7}}}
	}
	w.do(refusal(500))
	w.do(&osdReadmit{ID: 2})
	w.do(refusal(500)) // from a start that was under way
	if w.s.OSD.Refusers() != nil || !w.s.OSD.OSDs[2].Readmitted() {
		t.Fatalf("%+v", w.s.OSD.OSDs[2])
	}
	if old, err := clustermap.DecodeOSDMap(w.s.OSD.EncodeFor(wire.Level6)); err != nil || old.OSDs[2].Readmitted() {
		t.Fatalf("a peer of 0.6.0 gets the readmission: %v", err)
	}
	w.do(refusal(501))
	w.refuses(EPERM, bootOf(2, 1, 2))
	w.do(&osdReadmit{ID: 2})
	w.do(bootOf(2, 1, 2))
	if w.s.OSD.OSDs[2].Readmitted() {
		t.Error("the next start gives up the OSD's replicas again")
	}
}
