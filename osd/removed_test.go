package osd

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// withoutPool is the map after the only pool was removed.
func withoutPool(epoch wire.Epoch) *clustermap.OSDMap {
	m := testMap(epoch, 1, 0, 0, 1, 2)
	delete(m.Pools, testPG.Pool)
	delete(m.PGs, testPG)
	m.LastGone = testPG.Pool
	return m
}

// A pool is removed while one OSD is away and others are at work in it. Everybody deletes what he has, some at
// a time, goes on with that after a crash, and then knows nothing of the PG any more; who comes back late, too.
func TestWhatIsLeftOfAPoolIsDeleted(t *testing.T) {
	w := newTrio(t)
	const objects = 600 // several batches
	for i := range objects {
		w.send(testPG, 1, fmt.Sprint("o", i), wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("x")})
	}
	w.run(3)
	w.frozen[2] = true
	late := w.send(testPG, 1, "late", wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("x")}) // osd.2 will not acknowledge it
	w.run(1)
	for _, o := range w.osds[:2] {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: withoutPool(2)})
	}
	w.stuck = [3]bool{true, true} // the next batch waits for the disk
	w.run(2)
	w.stuck = [3]bool{}
	for i, o := range w.osds[:2] {
		if n := o.Gone(); n == 0 || n >= objects {
			t.Errorf("osd.%d has %d of %d objects left after two ticks", i, n, objects)
		}
	}
	// osd.1 dies and comes back.
	w.stores[1] = w.stores[1].Crash(func(_ wire.PGID, n int) int { return n })
	var again *OSD
	again = New(Config{ID: 1, Instance: inst(1), Stored: func(pg wire.PGID, seq uint64, _ error) {
		again.Step(&Event{Kind: EvStored, Now: w.now, PG: pg, Seq: seq})
	}}, w.stores[1], w.now)
	w.osds[1] = again
	w.run(1)
	if again.Gone() != 0 || len(w.stores[1].PGs()) == 0 {
		t.Error("something is deleted, or said to be of no pool, without a map")
	}
	again.Step(&Event{Kind: EvMap, Now: w.now, Map: withoutPool(2)})
	w.run(6)
	if w.stores[2].Count(testPG) < objects {
		t.Fatal("osd.2 deletes without having heard of it")
	}
	w.frozen[2] = false
	w.run(20) // with its old map it speaks of the PG to those who have forgotten it
	w.osds[2].Step(&Event{Kind: EvMap, Now: w.now, Map: withoutPool(3)})
	w.run(6)
	for i, o := range w.osds {
		if n := len(w.stores[i].PGs()); n != 0 || o.Gone() != 0 || len(o.pgs)+len(o.order)+len(o.later) != 0 {
			t.Errorf("osd.%d has %d PGs in its store, %d objects to delete, %d PGs and %d messages in mind", i, n, o.Gone(), len(o.pgs), len(o.later))
		}
	}
	if r, ok := w.replies[late]; ok {
		t.Errorf("a write that was not committed was answered: %+v", r.Msg)
	}
	w.send(testPG, 2, "o1", wire.ObjOp{Kind: wire.ObjRead, Len: 1})
	w.run(1)
	if r := w.replies[w.tid]; r.Msg == nil || r.Msg.Status != wire.OSDWrong {
		t.Errorf("who asks for an object of the pool is told %+v", r.Msg)
	}
}

// Monitors that begin anew know of no pool, and of no removal either: nothing is deleted for that.
func TestAPoolThatWasNeverThereIsNotDeleted(t *testing.T) {
	w := newTrio(t)
	w.put("kept", "hello")
	m := withoutPool(2)
	m.LastGone = 0
	w.osds[0].Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	w.run(20)
	if w.stores[0].Count(testPG) != 1 {
		t.Error("it is gone")
	}
}
