package osd

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A second quorum gives the rank to an MDS of its own, which would write to the real journal.
func TestOpsUnderAMapOfAnotherHistoryWriteNothing(t *testing.T) {
	w := newTrio(t)
	m := testMap(2, 1, 0, 0, 1, 2)
	m.Eras = []clustermap.Era{{First: 1, Leadership: clustermap.Leadership{ID: 7}}}
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
	for madeBy, want := range map[uint64]wire.OSDStatus{0: wire.OSDDone, 7: wire.OSDDone, 8: wire.OSDBlocklisted} {
		w.tid++
		w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: clientNumber(1),
			Msg: &wire.OSDOp{Epoch: 2, MadeBy: madeBy, Oldest: w.tid, PG: testPG, Object: "x", Ops: []wire.ObjOp{{Kind: wire.ObjCreate}}}})
		w.run(5)
		if r, ok := w.replies[w.tid]; !ok || r.Msg.Status != want {
			t.Errorf("under leadership %d: %+v, want status %d", madeBy, r.Msg, want)
		}
	}
}
