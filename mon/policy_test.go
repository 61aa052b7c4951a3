package mon

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// racked starts a cluster with one OSD on each host. A place is "RACK" or "RACK/CLASS".
func racked(t *testing.T, adaptive bool, places ...string) *stage {
	g := newStage(t, Empty(), true)
	g.force(&Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 16, DataPGs: 64, Adaptive: adaptive})
	for id, place := range places {
		b := bootOf(id, 1, 1)
		b.Host = fmt.Sprint("h", id)
		b.Rack, b.Class, _ = strings.Cut(place, "/")
		g.force(b)
	}
	g.converge(0)
	return g
}

// converge plays the OSDs for some seconds: they report PGs of the given size, and move them to
// their up sets.
func (g *stage) converge(pgBytes uint64, silent ...wire.OSDID) {
	g.t.Helper()
	for range 12 {
		g.now += second
		m := g.s.OSD
		stats := map[wire.OSDID][]wire.PGStat{}
		for _, pg := range m.PGIDs() {
			cfg := m.PGs[pg]
			if cfg.Primary == wire.NoOSD {
				continue
			}
			stats[cfg.Primary] = append(stats[cfg.Primary], wire.PGStat{PG: pg, Bytes: pgBytes})
			cas := &wire.PGCAS{PG: pg, Interval: cfg.Interval, From: cfg.Primary, Instance: m.OSDs[cfg.Primary].Instance, AddMembers: cfg.Learners}
			for _, id := range m.UpSet(pg) {
				if mb := member(m, id); !cfg.Has(mb) && !cfg.HasLearner(mb) {
					cas.AddLearners = append(cas.AddLearners, mb)
				}
			}
			if len(cas.AddLearners)+len(cas.AddMembers) > 0 {
				g.step(Message{Msg: cas})
			}
		}
		for _, id := range m.OSDIDs() {
			if o := m.OSDs[id]; !slices.Contains(silent, id) {
				g.step(Message{Peer: o.Instance, Msg: &wire.OSDStats{ID: id, Instance: o.Instance, Total: o.Total, PGs: stats[id]}})
			}
		}
		g.step(Tick{})
	}
}

// try runs an administrator's command and returns its error text.
func (g *stage) try(line string) string {
	g.t.Helper()
	args, err := json.Marshal(strings.Fields(line))
	if err != nil {
		g.t.Fatal(err)
	}
	g.sent = nil
	g.step(Message{Msg: &wire.MonCommand{Args: args}})
	return g.sent[0].Msg.(*wire.MonCommandReply).Text
}

func (g *stage) run(lines ...string) {
	g.t.Helper()
	for _, line := range lines {
		if text := g.try(line); text != "" {
			g.t.Fatalf("%s: %s", line, text)
		}
	}
}

// sharing counts the PGs with two members in one domain.
func sharing(m *clustermap.OSDMap, t crush.Type) (n int) {
	domains := m.Crush.Domains(t)
	for _, cfg := range m.PGs {
		seen := map[int32]bool{}
		for _, mb := range cfg.InSync {
			seen[domains[int32(mb.ID)]] = true
		}
		if len(seen) < len(cfg.InSync) {
			n++
		}
	}
	return n
}

func TestNewClusterSurvivesTheLossOfItsLargestRack(t *testing.T) {
	g := racked(t, true, "a", "a", "b", "c")
	if n := sharing(g.s.OSD, crush.Rack); n != 0 {
		t.Fatalf("%d PGs have two replicas in one rack", n)
	}
	g.converge(0, 0, 1) // half of the OSDs
	for pg, cfg := range g.s.OSD.PGs {
		if waits := g.l.waits(pg, cfg); waits != "" {
			t.Fatalf("pg %v: %s", pg, waits)
		}
	}
	restored, err := DecodeState(g.s.Encode())
	if err != nil || !reflect.DeepEqual(restored.Policy, g.s.Policy) {
		t.Errorf("a snapshot restores the policy %+v (%v)", restored.Policy, err)
	}
}

func TestUpgradedClusterMovesOnlyWhenAsked(t *testing.T) {
	g := racked(t, false, "a/ssd", "a/hdd", "b/ssd", "c/ssd", "c/hdd")
	if g.did("place pool") || sharing(g.s.OSD, crush.Rack) == 0 {
		t.Fatalf("the placement changed unasked: %v", g.s.OSD.Pools)
	}
	g.run("pool set data failure_domain auto", "pool set meta failure_domain rack")
	g.converge(0)
	if n := sharing(g.s.OSD, crush.Rack); n != 0 || g.s.OSD.RuleOf(MetaPool).Class() != "" {
		t.Errorf("%d PGs have two replicas in one rack; the pools are %v", n, g.s.OSD.Pools)
	}
}

func TestMetadataGoesToSSDsUnlessAnAdministratorChose(t *testing.T) {
	onHDD := func(g *stage) (n int) {
		for pg, cfg := range g.s.OSD.PGs {
			if pg.Pool == MetaPool && slices.ContainsFunc(cfg.InSync, func(mb clustermap.Member) bool { return mb.ID < 3 }) {
				n++
			}
		}
		return n
	}
	g := racked(t, true, "/hdd", "/hdd", "/hdd", "/ssd", "/ssd", "/ssd")
	if n := onHDD(g); n != 0 {
		t.Errorf("%d metadata PGs are on hard disks", n)
	}
	g.run("pool set meta class none")
	g.converge(0)
	if onHDD(g) == 0 {
		t.Error("the monitors overrode `class none`")
	}
	g.run("pool set meta class ssd")
	g.converge(0)
	if onHDD(g) != 0 {
		t.Error("`class ssd` left metadata on hard disks")
	}
	if g = racked(t, true, "/hdd", "/hdd", "/hdd", "/ssd", "/ssd"); g.did("place pool") {
		t.Error("the metadata moved to two SSDs")
	}
}

func TestPlacementThatCannotWorkIsRefused(t *testing.T) {
	g := racked(t, true, "a/ssd", "a/ssd", "a/ssd", "a/hdd", "a/hdd", "a/hdd", "b/hdd", "b/hdd")
	g.converge(20 << 30) // 1.25 TiB of data, on OSDs of 1 TiB
	for line, want := range map[string]string{
		"pool set data failure_domain rack":   "3 replicas need as many racks, and there are 2",
		"pool create p failure_domain=zone":   "3 replicas need as many zones, and there are 0",
		"pool set data failure_domain planet": "host, rack, zone or auto",
		"pool set data class nvme":            `class "nvme", and there are 0`,
		"pool set data class ssd":             "would fit there",
		"pool set nosuch class ssd":           "no pool",
	} {
		if got := g.try(line); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	g.run("osd crush move 7 rack=c")
	g.converge(20 << 30)
	if g.s.OSD.RuleOf(DataPool).Domain() != crush.Host {
		t.Error("the data was spread over racks that cannot hold it")
	}
}

func TestNewOSDLeavesItsHostAndRackWhereTheyAre(t *testing.T) {
	g := racked(t, true, "a", "b", "c")
	g.run("osd crush move 0 zone=z")
	g.bootOn("h0", 3)
	g.bootOn("new", 4)
	g.run("osd crush move 4 rack=a")
	for _, id := range []int32{0, 3, 4} {
		if at := locationOf(&g.s.OSD.Crush, id); at.Rack != "a" || at.Zone != "z" {
			t.Errorf("osd.%d is at %+v", id, at)
		}
	}
}

func TestBalancerKeepsRacksApart(t *testing.T) {
	g := racked(t, true, "a", "a", "a", "b", "b", "c", "c", "d", "d")
	for range 12 {
		g.converge(1 << 30)
	}
	if n := sharing(g.s.OSD, crush.Rack); n != 0 || len(g.s.OSD.Crush.Exceptions) == 0 {
		t.Errorf("%d PGs have two replicas in one rack after %d exceptions", n, len(g.s.OSD.Crush.Exceptions))
	}
}

// Objects are written to their PGs' members until an OSD is full.
func TestAvailableSpaceIsWhatFits(t *testing.T) {
	const object = 1 << 20
	for name, gib := range map[string][]uint64{"one large host": {16, 16, 256}, "mixed": {16, 32, 16, 64, 24}, "equal": {16, 16, 16, 16}} {
		w := newWorld(t, 0)
		for id, size := range gib {
			b := bootOf(id, 1, 1)
			b.Total, b.Used = size<<30, uint64(id)<<30
			w.do(b)
		}
		w.do(&PoolCreate{Name: "odd", Size: 3, MinSize: 2, PGNum: 11, Rule: RuleName})
		w.do(&PGCreate{Pool: 3})
		m := w.s.OSD.Clone()
		promised, written := w.s.OSD.Space(3).Avail, uint64(0)
		for full := false; !full; written += object {
			for _, mb := range m.PGs[m.PGOf(wire.ObjectID{Pool: 3, Name: fmt.Sprint(written)})].InSync {
				o := m.OSDs[mb.ID]
				o.Used += object
				m.OSDs[mb.ID], full = o, full || o.Used >= o.Total/100*95
			}
		}
		if ratio := float64(written) / float64(promised); ratio < 0.97 || ratio > 1.03 {
			t.Errorf("%s: %d MiB were promised and %d MiB fitted", name, promised>>20, written>>20)
		}
	}
}
