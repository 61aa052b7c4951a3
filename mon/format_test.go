package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestRankIsNotAssignedToAnOlderDaemon(t *testing.T) {
	g := running(t)
	for life, c := range []struct {
		format   uint32
		assigned bool
	}{{0, true}, {0, true}, {2, true}, {0, false}, {2, true}} {
		i := inst(wire.KindMDS, 'a', life+1)
		for seq := range uint64(2) {
			g.step(Message{From: ConnID(1000 + life), Peer: i, Tid: seq + 1, Msg: &wire.MDSBeacon{
				Seq: seq + 1, Name: "a", Instance: i, Rank: wire.NoRank, State: uint8(clustermap.RankBoot), Format: c.format}})
		}
		if _, _, holds := g.s.FS.Holder(i); holds != c.assigned {
			t.Fatalf("daemon %d with format %d: assigned %v, want %v", life, c.format, holds, c.assigned)
		}
	}
}
