package mon

import "testing"

func TestReweightCostsNoPGAReplica(t *testing.T) {
	g := codingStage(t, 3)
	g.wantAnswer("osd reweight 0 0.1", "would lose a replica")
	g.wantAnswer("osd reweight 0 NaN", "a number from 0 to 1")
	g.wantAnswer("osd reweight 0 0", "")
	g.wantAnswer("osd reweight 0 0.5", "") // more than it had

	g = codingStage(t, 4)
	g.wantAnswer("osd reweight 0 0.1", "")
	g.wantAnswer("osd reweight 1 0.1", "would lose a replica")
}
