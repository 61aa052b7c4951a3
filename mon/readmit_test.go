package mon

import (
	"strings"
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

func TestNoMoreHoldersAreReadmittedThanAPoolCanSpare(t *testing.T) {
	w := newWorld(t, 3)
	w.codeData()
	refuseMap := func(id int) {
		w.down(id)
		w.do(&NoteOSD{OSDNote: wire.OSDNote{ID: wire.OSDID(id), Refuses: &wire.SeenInMap{Epoch: 500, MadeBy: 7}}})
	}
	reports := map[wire.PGID]wire.PGStat{}
	want := func(refusal string, args ...string) {
		t.Helper()
		l := &Leader{state: w.s, pgStats: reports}
		if _, err := l.readmission(args); (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("osd readmit %v: %v, want %q", args, err, refusal)
		}
	}
	refuseMap(2)
	want("", "2")
	reports[pg0] = wire.PGStat{Coding: &wire.CodingStat{Objects: 1, Holders: []wire.OSDID{0, 1, 2}, SpareOSDs: -1}}
	want("too few shards without those of osd.2", "2")
	clear(reports)

	refuseMap(1)
	want("osd.1,osd.2 may lack shards", "2")
	want("not the word force", "2", "please")
	want("", "2", "force")
	w.do(&osdReadmit{ID: 2})
	want("osd.1,osd.2 may lack shards", "1")
}
