package objecter

import (
	"errors"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A write that has waited in a second cluster must not be sent again to the real one.
func TestAMapOfAnotherHistoryEndsTheObjecter(t *testing.T) {
	t.Run("ahead", func(t *testing.T) { meetOtherHistory(t, 4) })
	t.Run("level", func(t *testing.T) { meetOtherHistory(t, 3) })
	t.Run("behind", func(t *testing.T) { meetOtherHistory(t, 2) })
}

func meetOtherHistory(t *testing.T, otherEpoch wire.Epoch) {
	o, maps, osds := setup(t)
	show := func(epoch wire.Epoch, leadership uint64) {
		m := mapOf(epoch, 1, 0)
		m.Eras = []clustermap.Era{{First: 2, Leadership: clustermap.Leadership{ID: leadership}}}
		maps.set(m)
	}
	show(2, 7)
	done := make(chan error, 1)
	o.Submit(wire.ObjectID{Pool: 1, Name: "x"}, []wire.ObjOp{{Kind: wire.ObjCreate}}, Options{}, func(_ Result, err error) { done <- err })
	if op := (<-osds[0].got).op; op.MadeBy != 7 {
		t.Errorf("the operation does not name its history: %+v", op)
	}
	show(3, 7)
	if len(done) > 0 {
		t.Fatalf("ended under a later map of its own history: %v", <-done)
	}
	show(otherEpoch, 8)
	if len(done) == 0 || !errors.Is(<-done, ErrBlocklisted) {
		t.Error("the operation goes on")
	}
}
