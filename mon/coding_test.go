package mon

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// codingStage has OSDs of the current level on as many hosts, and a finalized upgrade.
func codingStage(t *testing.T, osds int) *stage {
	t.Helper()
	g := newStage(t, bootstrapped(t), true)
	for id := range osds {
		g.boot(id, 1, 1)
	}
	for id := range osds {
		g.reportCoding(id, wire.Level3, nil)
	}
	g.wantAnswer("mon finalize", "")
	return g
}

// reportCoding sends the statistics of an OSD, with s for each PG of the data pool.
func (g *stage) reportCoding(id int, level wire.Level, s *wire.CodingStat) {
	o := g.s.OSD.OSDs[wire.OSDID(id)]
	m := &wire.OSDStats{ID: o.ID, Instance: o.Instance, Total: 1 << 40}
	for pg, cfg := range g.s.OSD.PGs {
		if pg.Pool == DataPool && s != nil {
			m.PGs = append(m.PGs, wire.PGStat{PG: pg, Interval: cfg.Interval, Coding: s})
		}
	}
	g.step(Message{From: ConnID(100 + id), Peer: o.Instance, Msg: m, Level: level})
}

// wantAnswer runs a command, which must fail with this text, or succeed if that is empty.
func (g *stage) wantAnswer(command, refusal string) {
	g.t.Helper()
	args, err := json.Marshal(strings.Fields(command))
	if err != nil {
		g.t.Fatal(err)
	}
	g.sent = nil
	g.step(Message{From: 1, Tid: 1, Msg: &wire.MonCommand{Args: args}})
	if len(g.sent) != 1 {
		g.t.Fatalf("%s: %d answers", command, len(g.sent))
	}
	if r, ok := g.sent[0].Msg.(*wire.MonCommandReply); !ok || (r.Errno == 0) != (refusal == "") || !strings.Contains(r.Text, refusal) {
		g.t.Errorf("%s: %+v, want %q", command, g.sent[0].Msg, refusal)
	}
}

func TestProfilesThatCannotProtectAreRefused(t *testing.T) {
	g := codingStage(t, 5)
	for _, c := range [][2]string{
		{"pool set data ec 4", "ec is off or K+M"},
		{"pool set data ec 1+1", "2 to 16 data shards"},
		{"pool set data ec 2+0", "1 to 4 parity shards"},
		{"pool set none ec 2+1", `no pool "none"`},
		{"pool set " + g.s.OSD.Pools[MetaPool].Name + " ec 2+1", "always replicated"},
		{"pool set data ec 4+2", "4+2 needs 6 OSDs, at most 2 in each host so that one may fail, and only 5 qualify"},
		{"pool set data ec 2+3", "needs a size of at least 4"},
		{"pool create bulk ec=4+2", "only 5 qualify"},
		{"pool set data ec_class hdd", `no OSD is of class "hdd"`},
		{"pool create bulk ec_class=hdd", `no OSD is of class "hdd"`},
		{"pool create bulk pg_num=2560", "give at most 1706"},
		{"osd crush class 0 hdd", ""},
		{"pool set data ec_class hdd", ""},
		{"pool set data ec 2+1", `of class "hdd"`},
		{"pool set data ec_class none", ""},
		{"pool set data ec 3+2", ""},
		{"pool set data size 2", "needs a size of at least 3"},
		{"osd drain 4", "only 4 qualify"},
		{"pool set data ec off", ""},
		{"osd drain 4", ""},
		{"pool create bulk ec=2+1", ""},
	} {
		g.wantAnswer(c[0], c[1])
	}
	bulk, _ := poolNamed(g.s.OSD, "bulk")
	if data := g.s.OSD.Pools[DataPool].Coding; bulk.Coding.Profile() != "2+1" || data.On() || !data.Used() {
		t.Errorf("the pools have %+v and %+v", bulk.Coding, data)
	}
}

func TestErasureCodingBarsOlderOSDs(t *testing.T) {
	g := codingStage(t, 3)
	g.reportCoding(1, wire.Level2, nil)
	g.wantAnswer("pool set data ec 2+1", "upgrade osd.1")
	g.reportCoding(1, wire.Level3, nil)

	late, err := g.l.setCoding("data", "ec", "2+1")
	if err != nil {
		t.Fatal(err)
	}
	booted, err := g.s.Apply(bootOf(3, 1, 1))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := booted.Apply(late); err == nil {
		t.Error("the profile is set although an OSD has booted since the check")
	}

	g.wantAnswer("pool set data ec 2+1", "")
	g.wantAnswer("pool set data ec off", "")
	boot := bootOf(1, 1, 2)
	if _, err := g.s.Apply(boot); err == nil || !strings.Contains(err.Error(), "upgrade osd.1") {
		t.Errorf("an older OSD boots: %v", err)
	}
	boot.Level = wire.Level3
	if _, err := g.s.Apply(boot); err != nil {
		t.Errorf("a current OSD: %v", err)
	}
}

func TestAnOSDWhoseShardsAreNeededCannotBeRemoved(t *testing.T) {
	g := codingStage(t, 4)
	g.wantAnswer("pool set data ec 2+1", "")
	for _, c := range []struct {
		report  wire.CodingStat
		refusal string
	}{
		{wire.CodingStat{}, "has not reported yet"},
		{wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{1, 2, 3}, SpareOSDs: -1}, "needs shards on osd [3]"},
		{wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{1, 2, 3}}, ""},
		{wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{0, 1, 2}, SpareOSDs: -1}, ""},
	} {
		g.reportCoding(0, wire.Level3, &c.report)
		if err := g.l.CheckShards(&OSDRemove{ID: 3}); (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("with %+v: %v", c.report, err)
		}
	}
}

// Readiness probes dump the PGs only when the stamp has changed.
func TestShardsStampChangesWithWhatMayStop(t *testing.T) {
	g := codingStage(t, 3)
	g.l.identity.ID = 1
	g.step(Tick{})
	report := wire.CodingStat{Holders: []wire.OSDID{0, 1}}
	g.reportCoding(0, wire.CurrentLevel, new(report))
	for _, c := range []struct {
		what    string
		change  func()
		matters bool
	}{
		{"the count ends", func() { report.Counted = true }, true},
		{"the first object", func() { report.Objects = 1 }, true},
		{"more data", func() { report.Objects, report.Bytes = 2, 1<<20 }, false},
		{"another holder", func() { report.Holders = []wire.OSDID{0, 2} }, true},
		{"a lost shard", func() { report.SpareOSDs-- }, true},
		{"another leader", func() { g.l.identity.ID++ }, true},
	} {
		before := g.l.showShardsStamp()
		c.change()
		g.reportCoding(0, wire.CurrentLevel, new(report))
		if changed := g.l.showShardsStamp() != before; changed != c.matters {
			t.Errorf("%s: the stamp has changed: %v", c.what, changed)
		}
	}
	g.wantAnswer("shards stamp", "")
}
