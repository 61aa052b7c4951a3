package objecter

import (
	"errors"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

func TestMapThatSkipsAnExpiredFenceEndsTheObjecter(t *testing.T) {
	o, maps, osds := setup(t)
	done := make(chan error, 1)
	o.Submit(wire.ObjectID{Pool: 1, Name: "x"}, []wire.ObjOp{{Kind: wire.ObjCreate}}, Options{Barrier: 7}, func(_ Result, err error) { done <- err })
	if op := (<-osds[0].got).op; op.Epoch != 7 || op.MapEpoch != 1 {
		t.Errorf("the barrier hides the age of the map: %+v", op)
	}
	for _, step := range []struct{ epoch, floor wire.Epoch }{{2, 1}, {9, 3}} {
		if len(done) > 0 {
			t.Fatalf("ended under a map at the floor: %v", <-done)
		}
		m := mapOf(step.epoch, 1, 0)
		m.FenceFloor = step.floor
		maps.set(m)
	}
	if len(done) == 0 || !errors.Is(<-done, ErrBlocklisted) {
		t.Error("the operation goes on")
	}
}

func TestAResentOperationTellsItsAge(t *testing.T) {
	o, maps, osds := setup(t)
	submit(o, "x")
	first := <-osds[0].got
	o.mu.Lock()
	o.ops.First().at = time.Now().Add(-25 * time.Hour)
	o.mu.Unlock()
	maps.set(mapOf(2, 2, 1))
	if again := <-osds[1].got; first.op.AgeSeconds != 0 || again.op.AgeSeconds/3600 != 25 {
		t.Errorf("ages of %d and %d s", first.op.AgeSeconds, again.op.AgeSeconds)
	}
}
