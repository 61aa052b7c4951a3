package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func (g *stage) ended(i wire.Instance) {
	g.step(Message{From: 9, Tid: 9, Msg: &wire.DaemonEnded{Instance: i}})
}

// withStandby has mds.a on rank 0 and mds.b waiting, both just heard, ten seconds after the start.
func withStandby(t *testing.T) *stage {
	g := running(t)
	g.pass(10*second, 0, 1, 2)
	g.beacon("a", 1, 1, clustermap.RankBoot)
	g.beacon("a", 1, 2, clustermap.RankActive)
	g.beacon("b", 2, 1, clustermap.RankBoot)
	return g
}

func (g *stage) formerLeaseAge(name string, life int) int64 {
	g.t.Helper()
	ack := g.beacon(name, life, 99, clustermap.RankReplay)
	if ack == nil || ack.Rank != 0 {
		g.t.Fatalf("mds.%s does not hold rank 0: %+v", name, ack)
	}
	return int64(ack.FormerLeaseAgeMs) * 1e6
}

func TestEndedHolderIsFencedAndLeavesNoLease(t *testing.T) {
	g := withStandby(t)
	old := inst(wire.KindMDS, 'a', 1)
	g.ended(old)
	if age := g.formerLeaseAge("b", 2); age < 10*second {
		t.Errorf("the successor must wait for a lease that began %d ns ago", age)
	}
	if entry, ok := g.s.OSD.Blocklist[old]; !ok || g.s.FS.Ranks[0].FencedAt != entry.Since {
		t.Errorf("the successor's barrier is %d, and the fence %+v", g.s.FS.Ranks[0].FencedAt, entry)
	}
}

func TestSuccessorLearnsWhenASilentHoldersLeaseBegan(t *testing.T) {
	g := withStandby(t)
	for silent := second; silent <= 8*second; silent += second {
		g.pass(second, 0, 1, 2)
		g.beacon("b", 2, 1, clustermap.RankBoot)
		if silent < 3*second {
			continue
		}
		if age := g.formerLeaseAge("b", 2); age != silent {
			t.Errorf("after %d ns of silence the lease is said to be %d ns old", silent, age)
		}
	}
}

func TestEndOfASuccessorKeepsTheLeaseOfALiveHolder(t *testing.T) {
	g := withStandby(t)
	g.beacon("a", 3, 1, clustermap.RankBoot) // displaces its namesake, which may still run
	g.pass(second, 0, 1, 2)
	g.ended(inst(wire.KindMDS, 'a', 3))
	if age := g.formerLeaseAge("b", 2); age != second {
		t.Errorf("the first holder's lease began a second ago, not %d ns", age)
	}
}

func TestNewLeaderAssumesThatLeasesBeganAtItsElection(t *testing.T) {
	g := withStandby(t)
	g.beacon("a", 3, 1, clustermap.RankBoot)
	g.l = NewLeader(Defaults(), g.now, g.s, false)
	g.pass(second, 0, 1, 2)
	if age := g.formerLeaseAge("a", 3); age != second {
		t.Errorf("a leader of one second says that no lease began for %d ns", age)
	}
}

func TestEndedOSDLeavesItsSetsAtOnce(t *testing.T) {
	osd := inst(wire.KindOSD, 2, 1)
	for _, m := range []wire.Message{&wire.DaemonEnded{Instance: osd}, &wire.OSDStopping{ID: 2, Instance: osd}} {
		for _, drop := range []bool{true, false} {
			g := withStandby(t)
			g.l.set.DropEnded = drop
			g.step(Message{From: 9, Tid: 9, Msg: m})
			if g.s.OSD.OSDs[2].Up || !g.s.OSD.InstanceEnded(osd) || (g.inSync(2) == 0) != drop {
				t.Errorf("%T, DropEnded %v: %q", m, drop, g.log)
			}
		}
	}
}

func TestClientCannotBeReportedAsEnded(t *testing.T) {
	g := running(t)
	client := inst(wire.KindClient, 1, 1)
	g.ended(client)
	if r := g.sent[len(g.sent)-1].Msg.(*wire.MonReply); r.Errno != EINVAL || g.s.OSD.IsBlocklisted(client) {
		t.Errorf("answered %+v", r)
	}
}

func TestFencedStandbyLeavesTheMap(t *testing.T) {
	g := withStandby(t)
	g.command("blocklist", "add", inst(wire.KindMDS, 'b', 2).String())
	if len(g.s.FS.Standbys) > 0 {
		t.Errorf("standbys: %v", g.s.FS.Standbys)
	}
}

// Version 0.1.0 could store such a map.
func TestLeaderProposesNothingForAListedStandbyThatIsFenced(t *testing.T) {
	g := withStandby(t)
	fenced, err := g.s.Apply(&Block{Instance: inst(wire.KindMDS, 'b', 2)})
	if err != nil {
		t.Fatal(err)
	}
	g.s, g.l, g.held = fenced, NewLeader(Defaults(), g.now, fenced, false), true
	g.pass(10*second, 0, 1, 2)
	for _, p := range g.wait {
		if _, ok := p.Change.(*MDSStandby); ok {
			t.Errorf("proposed %v, which would be refused", p.Change)
		}
	}
}
