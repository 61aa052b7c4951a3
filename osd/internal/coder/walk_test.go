package coder

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestAnObjectRestsFromItsLastWrite(t *testing.T) {
	var r resting
	r.touch("hot", 1, wire.Version{})
	r.touch("cold", 2, wire.Version{})
	r.touch("hot", 9, wire.Version{})
	if r.ready(1) || !r.ready(5) || r.pop() != "cold" || r.ready(8) || !r.ready(9) || r.pop() != "hot" || r.ready(99) {
		t.Errorf("the objects came in another order: %+v", r)
	}
}

func TestWritesBeyondTheQueueAreLeftToAWalk(t *testing.T) {
	var r resting
	for i := range maxResting + 2 {
		r.touch(fmt.Sprint(i), int64(i), wire.Version{N: uint64(i)})
	}
	if len(r.writtenAt) != maxResting || !r.missed || r.missedAt != maxResting || r.missedUpTo.N != maxResting {
		t.Errorf("%d names are kept; missed: %v at %d, up to %v", len(r.writtenAt), r.missed, r.missedAt, r.missedUpTo)
	}
}

func TestWalksThatAchieveNothingBecomeRare(t *testing.T) {
	var w walk
	walks := 0
	for now := int64(0); now < 3600*second; now += second {
		if w.due(now) {
			walks++
		}
	}
	w.progress = true
	if at := w.pause.until; walks > 16 || !w.due(at) || w.pause.until != at+second {
		t.Errorf("%d walks in an hour; after progress the pause is %+v", walks, w.pause)
	}
}
