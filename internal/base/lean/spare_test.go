package lean

import "testing"

func TestASpareProcessorStaysWhileItIsWanted(t *testing.T) {
	g := governor{procs: 1, most: 4}
	for turn := range 3 * patience {
		if raised := g.keepSpare(); g.turn(0.1) || raised != (turn == 0) || g.procs != 2 {
			t.Fatalf("turn %d: %d processors", turn, g.procs)
		}
	}
	for range patience {
		g.turn(0.1)
	}
	if single := (governor{procs: 1, most: 1}); g.procs != 1 || single.keepSpare() {
		t.Errorf("%d processors are left, or the limit of one is ignored", g.procs)
	}
}
