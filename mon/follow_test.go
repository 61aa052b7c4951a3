package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// follow sends the beacon of a standby that follows a rank (plus 1), and returns the ack's Follow.
func (g *stage) follow(name string, life int, follows wire.Rank) wire.Rank {
	g.t.Helper()
	i := inst(wire.KindMDS, int(name[0]), life)
	g.sent = nil
	g.step(Message{From: ConnID(1000 + life), Peer: i, Msg: &wire.MDSBeacon{Seq: 1, Name: name, Instance: i,
		Rank: wire.NoRank, State: uint8(clustermap.RankBoot), CanFollow: true, Follows: follows}})
	g.step(Verified{Verify: g.ver[0]})
	g.ver = g.ver[1:]
	return g.sent[len(g.sent)-1].Msg.(*wire.MDSBeaconAck).Follow
}

func twoActiveRanks(t *testing.T) *stage {
	g := running(t)
	g.command("fs", "set", "ranks", "2")
	for life, name := range []string{"a", "b"} {
		g.beacon(name, life+1, 1, clustermap.RankBoot)
		g.beacon(name, life+1, 2, clustermap.RankActive)
	}
	return g
}

func TestEachRankGetsOneFollower(t *testing.T) {
	g := twoActiveRanks(t)
	if a := g.beacon("old", 9, 1, clustermap.RankBoot); a.Follow != 0 {
		t.Errorf("a daemon that cannot follow was given rank %d", a.Follow-1)
	}
	// c has followed rank 1 under an earlier leader.
	if c, d, e := g.follow("c", 3, 2), g.follow("d", 4, 2), g.follow("e", 5, 0); c != 2 || d != 1 || e != 0 {
		t.Errorf("the standbys follow %d, %d and %d; want 2, 1 and 0", c, d, e)
	}
}

func TestRankGoesToItsFollower(t *testing.T) {
	for silent, want := range map[int64]string{0: "d", 2 * second: "b"} {
		g := twoActiveRanks(t)
		g.follow("c", 3, 1)
		g.follow("d", 4, 2)
		g.now += silent
		g.beacon("b", 6, 1, clustermap.RankBoot) // a restart
		if got := g.s.FS.Ranks[1].Daemon; got.Name != want || got.Instance == inst(wire.KindMDS, 'b', 2) {
			t.Errorf("follower silent for %d ns: rank 1 went to %+v, want %s", silent, got, want)
		}
	}
}

// The deposed daemon exits only if the map that fences it shows its namesake.
func TestNamesakeIsAStandbyBeforeTheFollowerGetsTheRank(t *testing.T) {
	g := twoActiveRanks(t)
	g.follow("c", 3, 1)
	g.follow("d", 4, 2)
	g.held = true
	g.beacon("b", 6, 1, clustermap.RankBoot)
	s := g.s
	for _, p := range g.wait {
		var err error
		if s, err = s.Apply(p.Change); err != nil {
			t.Fatal(err)
		}
		if s.OSD.IsBlocklisted(inst(wire.KindMDS, 'b', 2)) {
			if s.FS.Standbys[inst(wire.KindMDS, 'b', 6)].Name != "b" {
				t.Errorf("the standbys are %v", s.FS.Standbys)
			}
			return
		}
	}
	t.Error("the first daemon was not fenced")
}
