package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// passHours lets hours pass, in which osd.0 reports at the given level and the others at level 3.
func (g *stage) passHours(hours int, level wire.Level) {
	for range hours {
		g.now += 3600 * second
		for id, level := range []wire.Level{level, wire.Level3, wire.Level3} {
			o := g.s.OSD.OSDs[wire.OSDID(id)]
			g.step(Message{Peer: o.Instance, Level: level, Msg: &wire.OSDStats{ID: o.ID, Instance: o.Instance}})
		}
		g.step(Tick{})
	}
}

func TestFencesExpireOnlyUnderAFloorThatEveryOSDEnforces(t *testing.T) {
	g := running(t)
	early, late := inst(wire.KindClient, 1, 1), inst(wire.KindClient, 2, 1)
	expect := func(when string, entries int) {
		t.Helper()
		if n := len(g.s.OSD.Blocklist); n != entries {
			t.Fatalf("%s: %d entries, want %d", when, n, entries)
		}
	}
	g.force(&Block{Instance: early})
	g.passHours(100, wire.Level3)
	expect("before the upgrade is finalized", 1)
	barrier := g.s.OSD.Epoch // another rank may have given it to the fenced mount
	g.force(&Finalize{})
	g.passHours(3, wire.Level2)
	twoDaysAgo := g.s.OSD.Epoch
	g.force(&Block{Instance: late})
	g.passHours(60, wire.Level2)
	expect("with an OSD of 0.2.0", 2)
	g.passHours(5, wire.Level3)
	expect("after the first round", 1)
	if m := g.s.OSD; !m.MissedFence(barrier) || m.MissedFence(twoDaysAgo) || !m.IsBlocklisted(late) {
		t.Errorf("the floor is %d, want one in (%d, %d]", m.FenceFloor, barrier, twoDaysAgo)
	}
	g.passHours(40, wire.Level3)
	expect("while the second floor is under two days old", 1)
	g.passHours(10, wire.Level3)
	expect("after the second round", 0)
	if n := len(g.l.expiry.clock.marks); n > 4 {
		t.Errorf("the leader remembers %d epochs", n)
	}

	for level, errno := range map[wire.Level]uint32{wire.Level2: EOPNOTSUPP, wire.Level3: 0} {
		g.sent = nil
		g.step(Message{Level: level, Msg: &bootOf(3+int(level), 1, 1).OSDBoot})
		if r := g.sent[0].Msg.(*wire.OSDBooted); r.Errno != errno {
			t.Errorf("an OSD of level %d boots with %+v", level, r)
		}
	}
	restored, err := DecodeState(g.s.Encode())
	if err != nil || restored.OSD.FenceFloor != g.s.OSD.FenceFloor {
		t.Errorf("a snapshot loses the floor: %v", err)
	}
	if old, err := clustermap.DecodeOSDMap(g.s.OSD.EncodeFor(wire.Level2)); err != nil || old.FenceFloor != 0 {
		t.Errorf("a peer of level 2 gets the floor: %v", err)
	}
}

func TestFencesOutlastARankThatIsDown(t *testing.T) {
	g := racked(t, true, "", "", "")
	mds := inst(wire.KindMDS, 1, 1)
	g.force(&MDSAssign{Daemon: clustermap.DaemonInfo{Name: "a", Instance: mds}},
		&MDSState{Instance: mds, State: clustermap.RankActive}, &MDSFail{Instance: mds})
	g.passHours(100, wire.Level3)
	if !g.s.OSD.IsBlocklisted(mds) {
		t.Error("an entry expired before the rank's journal was replayed")
	}
}

func TestElectionsDoNotKeepFencesFromExpiring(t *testing.T) {
	g := running(t)
	g.force(&Finalize{}, &Block{Instance: inst(wire.KindClient, 1, 1)})
	var monitors [3]FenceAges
	for hour := range 52 {
		leading := hour % len(monitors)
		g.l = NewLeader(g.l.set, g.now, g.s, true)
		g.l.SetFenceAges(&monitors[leading])
		g.passHours(1, wire.Level3)
		for i := range monitors {
			if i != leading {
				monitors[i].Follow(g.l.set, g.now, g.s)
			}
		}
		if n := len(g.s.OSD.Blocklist); hour < 49 && n == 0 {
			t.Fatalf("the entry has expired after %d hours", hour)
		}
	}
	if n := len(g.s.OSD.Blocklist); n != 0 {
		t.Errorf("%d entries are left", n)
	}
}
