package osd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

const blocks = object.BlockBytes

// A learner stops before its disk is as full as it may become, says so, and goes on when there is room.
func TestALearnerWaitsForRoom(t *testing.T) {
	w := newTrio(t)
	w.away(2)
	for i := range 40 {
		w.put(fmt.Sprintf("o%02d", i), strings.Repeat("x", 3000))
	}
	w.stores[2].SetTotal(20 * blocks)
	w.learning(3)
	w.run(20)
	if _, used := w.stores[2].Space(); used > 20*blocks || used < 16*blocks {
		t.Errorf("%d of 20 blocks", used/blocks)
	}
	if s := w.osds[2].Query(w.now)[0]; len(s.Waits) != 1 || !strings.Contains(s.Waits[0], "room on osd.2") || s.Missing == 0 {
		t.Errorf("waits for %q, lacks %d", s.Waits, s.Missing)
	}
	w.stores[2].SetTotal(1 << 20)
	w.run(20)
	if w.osds[0].pgs[testPG].set.Pending == nil || w.at(2, "o39") == "" {
		t.Errorf("not filled: %+v", w.osds[2].Query(w.now))
	}
}

// A member has a smaller disk than its primary. Whoever writes is told ENOSPC before that disk is full,
// deletes help, and then writes are taken again. A store without room ends: MemStore panics.
func TestAFullMemberIsTold(t *testing.T) {
	w := newTrio(t)
	w.stores[1].SetTotal(200 * blocks)
	full := 0
	write := func(i int) bool {
		r := w.op(fmt.Sprintf("o%03d", i), wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte(strings.Repeat("x", 3000))})
		return r.Msg.Status != wire.OSDFull
	}
	for ; full < 300 && write(full); full++ {
	}
	if full < 185 || full > 196 {
		t.Fatalf("%d of 200 blocks were written before ENOSPC", full)
	}
	if s := w.osds[0].Query(w.now)[0]; !strings.Contains(strings.Join(s.Waits, "\n"), "room on osd.1") {
		t.Errorf("the primary waits for %q", s.Waits)
	}
	for i := range 50 {
		w.op(fmt.Sprintf("o%03d", i), wire.ObjOp{Kind: wire.ObjRemove})
	}
	w.run(30)
	if !write(1) {
		t.Error("ENOSPC after a quarter was deleted")
	}
}

// The room of a member goes faster than anybody hears of it: its host's disk is filled by others. It
// acknowledges nothing that it has no room for, and its primary asks to go on without it.
func TestAMemberWithoutRoomIsDropped(t *testing.T) {
	w := newTrio(t)
	w.put("a", "small")
	w.stores[1].SetTotal(2 * blocks)
	w.run(1)
	sent := 0
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		if r, ok := m.(*wire.Repl); ok && to == 1 && len(r.Entries) > 0 {
			sent++
		}
		return false
	}
	w.send(testPG, 1, "b", wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte(strings.Repeat("x", 9000))})
	w.run(3)
	w.send(testPG, 1, "c", wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("behind it")})
	w.run(60)
	if sent != 2 {
		t.Errorf("two entries were sent in %d messages to who has no room for the first", sent)
	}
	if len(w.asked) == 0 || len(w.asked[0].InSync) != 2 {
		t.Fatalf("proposed: %+v", w.asked)
	}
	if s := w.osds[1].Query(w.now)[0]; len(s.Waits) == 0 || !strings.Contains(s.Waits[0], "room on osd.1") {
		t.Errorf("the member waits for %q", s.Waits)
	}
	w.stores[1].SetTotal(1 << 20)
	w.run(10)
	if _, ok := w.replies[w.tid]; !ok || w.at(1, "b") == "" {
		t.Error("with room again it does not go on")
	}
}

// Ranks may write into the reserve, for their journals delete what makes room. Between two looks at the store they have
// time for more than is left of it: they are told ENOSPC, and the OSD does not end.
func TestTheReserveIsCountedWhileItGoes(t *testing.T) {
	w := newTrio(t)
	w.stores[0].SetTotal(200 * blocks)
	for i := range 185 {
		w.op(fmt.Sprintf("o%03d", i), wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("x")})
	}
	first := w.tid + 1
	for i := range 40 {
		w.tid++
		w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: wire.Instance{Kind: wire.KindMDS, Nonce: 1}, Data: []byte("x"),
			Msg: &wire.OSDOp{Epoch: 1, Oldest: w.tid, PG: testPG, Object: fmt.Sprintf("journal%d", i), Flags: wire.OSDFullTry, Ops: []wire.ObjOp{{Kind: wire.ObjWriteFull, DataLen: 1}}}})
	}
	w.run(3)
	written := 0
	for tid := first; tid <= w.tid; tid++ {
		if r := w.replies[tid]; r.Msg.Status != wire.OSDFull {
			written++
		}
	}
	if written < 5 || written > 15 {
		t.Errorf("%d journal writes into 15 blocks", written)
	}
}

// A PG begins a new interval while one of its members is full. Its primary, which may be another one than before or have started just
// now, knows that from the first moment: else what waits for the interval is let in, and the member is dropped.
func TestANewIntervalKnowsWhoIsFull(t *testing.T) {
	w := newTrio(t)
	w.stores[1].SetTotal(200 * blocks)
	for i := range 200 {
		w.op(fmt.Sprintf("o%03d", i), wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("x")})
	}
	w.run(1)
	for id := range wire.OSDID(3) {
		w.osds[0].space.SetPeer(id, space.HasRoom, false)
	}
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: testMap(2, 2, 0, 0, 1, 2)})
	}
	w.asked = nil
	first := w.tid + 1
	for i := range 20 {
		w.send(testPG, 2, fmt.Sprintf("n%02d", i), wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("x")})
	}
	w.run(60)
	for tid := first; tid <= w.tid; tid++ {
		if r, ok := w.replies[tid]; !ok || r.Msg.Status != wire.OSDFull {
			t.Errorf("write %d was let in; proposed: %+v", tid-first, w.asked)
			break
		}
	}
}
