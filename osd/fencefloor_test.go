package osd

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestOpsUnderAMapBelowTheFenceFloorWriteNothing(t *testing.T) {
	w := newTrio(t)
	write := wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("late")}
	setMap := func(epoch, floor wire.Epoch) {
		m := testMap(epoch, 2, 0, 0, 1, 2)
		m.FenceFloor = floor
		for _, o := range w.osds {
			o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
		}
	}
	setMap(2, 0)
	parked := w.send(testPG, 2, "x", write) // the new interval is not active yet
	setMap(9, 5)
	stale := w.send(testPG, 4, "x", write)
	w.tid++
	behindABarrier := w.tid
	w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: clientNumber(1),
		Msg: &wire.OSDOp{Epoch: 9, MapEpoch: 4, Oldest: w.tid, PG: testPG, Object: "x", Ops: []wire.ObjOp{{Kind: wire.ObjCreate}}}})
	w.run(40)
	current := w.send(testPG, 5, "y", write)
	w.run(5)
	for tid, want := range map[wire.Tid]wire.OSDStatus{parked: wire.OSDWrong, stale: wire.OSDBlocklisted, behindABarrier: wire.OSDBlocklisted, current: wire.OSDDone} {
		if r, ok := w.replies[tid]; !ok || r.Msg.Status != want {
			t.Errorf("op %d: %+v, want status %d", tid, r.Msg, want)
		}
	}
	if n := w.stores[0].Count(testPG); n != 1 {
		t.Errorf("%d objects were written", n)
	}
}
