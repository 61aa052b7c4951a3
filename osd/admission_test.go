package osd

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// stream sends n writes of 1 MiB, each to an object of its own.
func (w *trio) stream(n int) {
	w.oldest = 1
	for i := range n {
		w.send(testPG, 1, fmt.Sprint("stream", i), wire.ObjOp{Kind: wire.ObjWrite, Data: make([]byte, 1<<20)})
	}
}

// Whichever disk is the slow one, a stream waits at the primary, and a small write waits only for
// the little that was admitted.
func TestStreamWaitsForTheSlowestDisk(t *testing.T) {
	const writes = 40
	for _, slow := range []int{0, 2} {
		w := newTrio(t)
		w.stuck[slow] = true
		writeOne := func() { // 10 MiB/s
			if st := w.stores[slow]; len(st.pending) > 0 {
				w.run(len(st.pending[0].t.Objs) - 1)
				st.Commit(1)
			}
			w.run(1)
		}
		w.stream(writes)
		for len(w.replies) < writes/2 {
			writeOne()
		}
		waits := func(op OpState) bool { return op.Stage == whyBacklog && op.On[0].OSD == wire.OSDID(slow) }
		if !slices.ContainsFunc(w.osds[0].Ops(w.now, writes), waits) {
			t.Errorf("no write is shown to wait for osd.%d", slow)
		}
		small := w.send(testPG, 1, "small", wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("x")})
		before := len(w.replies)
		for w.replies[small].Msg == nil {
			writeOne()
		}
		if n := len(w.replies) - before - 1; n > 5 {
			t.Errorf("osd.%d is slow: a small write waited for %d MiB", slow, n)
		}
		for range writes {
			writeOne()
		}
		if b := w.osds[0].Backlog(); len(w.replies) != writes+1 || len(w.asked) != 0 || b.ClientBytes != 0 || b.Delayed == 0 {
			t.Errorf("osd.%d is slow: %d replies, proposals %v, backlog %+v", slow, len(w.replies), w.asked, b)
		}
	}
}

func TestAbandonedWritesFreeTheirRoom(t *testing.T) {
	for name, abandon := range map[string]*Event{
		"connection": {Kind: EvConnClosed, Conn: 1},
		"interval":   {Kind: EvMap, Map: testMap(2, 2, 0, 0, 1, 2)},
	} {
		w := newTrio(t)
		w.stream(12)
		w.osds[0].Step(abandon)
		if b := w.osds[0].Backlog(); b.ClientBytes != 0 || b.Delayed == 0 {
			t.Errorf("after the end of the %s: %+v", name, b)
		}
		w.osds[1].Step(abandon)
		w.osds[2].Step(abandon)
		w.run(30)
		w.put("after", string(make([]byte, 1<<20)))
	}
}

// A replica limits what it takes from a primary that does not, keeps the order, and still grants leases.
func TestReplicaDelaysWhatItsDiskCannotTake(t *testing.T) {
	const writes = 24
	w := newTrio(t)
	w.put("o", "hello")
	w.run(30) // the leases end
	w.stuck[2] = true
	for i := range wire.Tid(writes) {
		w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 2, Tid: 100 + i, From: wire.Instance{Kind: wire.KindMDS, Nonce: 2},
			Msg:  &wire.OSDOp{Epoch: 1, Oldest: 100, PG: testPG, Object: fmt.Sprint(i), Ops: []wire.ObjOp{{Kind: wire.ObjWrite, DataLen: 1 << 20}}},
			Data: make([]byte, 1<<20)})
	}
	w.run(1)
	w.oldest = w.tid + 1
	w.send(testPG, 1, "last", wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("x")})
	w.run(25)
	if n := w.stores[2].Count(testPG) - 1; n != intakeWindow.Initial>>20 {
		t.Errorf("the stuck store was given %d writes", n)
	}
	if got, errno := w.get("o"); got != "hello" {
		t.Errorf("read %q, errno %d", got, errno)
	}
	sent := w.osds[0].Stats().Repls
	w.stuck[2] = false
	w.run(1)
	w.all("last", "x")
	if resent, b := w.osds[0].Stats().Repls-sent, w.osds[2].Backlog(); resent != 0 || b.PeerBytes != 0 {
		t.Errorf("%d messages were resent; backlog %+v", resent, b)
	}
}

// A member that serves another PG gets more time, unless it reports that it lacks the entries.
func TestBusyMemberIsNotDropped(t *testing.T) {
	for _, c := range []struct {
		reportsGap bool
		graces     int64
	}{{false, 4}, {true, 1}} {
		w := newTrio(t)
		other, m := wire.PGID{Pool: 2}, testMap(2, 1, 0, 0, 1, 2)
		pool := m.Pools[testPG.Pool]
		pool.ID = other.Pool
		m.Pools[other.Pool] = pool
		m.PGs[other] = m.PGs[testPG]
		for _, o := range w.osds {
			o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
		}
		w.run(30)
		w.lose = func(to wire.OSDID, m wire.Message) bool {
			r, ok := m.(*wire.Repl)
			return ok && to == 2 && r.PG == testPG && (len(r.Entries) > 0 || !c.reportsGap)
		}
		write := wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("x")}
		w.send(testPG, 2, "o", write)
		began := w.now
		for len(w.asked) == 0 && w.now-began < 60e9 {
			w.send(other, 2, "o", write)
			w.run(1)
		}
		if got := (w.now - began) / w.osds[0].cfg.GraceNs; got != c.graces {
			t.Errorf("%+v: dropped after %d times repl_grace", c, got)
		}
	}
}
