package health

import (
	"bytes"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// docs/reference/health.md lists the codes that there are.
func TestHealthDocsAreFresh(t *testing.T) {
	var b bytes.Buffer
	if err := WriteDocs(&b); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile("../../../../docs/reference/health.md")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(page, b.Bytes()) {
		t.Error("docs/reference/health.md is stale: run make docs")
	}
}

// Every warning that the maps can give has a code of the table, a subject, a cause and a help, and
// the worst decides the exit status.
func TestEachProblemHasACode(t *testing.T) {
	whole := func() (*clustermap.OSDMap, *clustermap.FSMap) {
		om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{0: {ID: 0, Up: true, In: true}, 1: {ID: 1, Up: true, In: true}},
			Pools: map[uint32]clustermap.Pool{1: {Size: 2, MinSize: 1}}, PGs: map[wire.PGID]clustermap.PGConfig{{Pool: 1}: {Primary: 0, InSync: []clustermap.Member{{ID: 0}, {ID: 1}}}}}
		fm := &clustermap.FSMap{MaxRanks: 1, Ranks: map[wire.Rank]clustermap.RankInfo{0: {State: clustermap.RankActive}}}
		return om, fm
	}
	om, fm := whole()
	if s := StatusOf(om, fm); len(s.Warnings) > 0 || s.Health != "ok" {
		t.Fatalf("a whole cluster: %+v", s.Warnings)
	}
	pool := om.Pools[1]
	pool.Name, pool.PGNum, pool.PGTarget = "data", 3, 8
	om.Pools[1] = pool
	if s := StatusOf(om, fm); len(s.Growing) != 1 || !strings.Contains(s.Text(), "\ngrowing  pool data has 3 of 8 PGs\n") || s.Health != "ok" {
		t.Fatalf("a pool that grows: %s", s.Text())
	}
	for _, c := range []struct {
		code string
		exit int
		hurt func(*clustermap.OSDMap, *clustermap.FSMap)
	}{
		{"OSD_DOWN", 1, func(o *clustermap.OSDMap, _ *clustermap.FSMap) { o.OSDs[1] = clustermap.OSD{ID: 1, In: true} }},
		{"PG_DEGRADED", 1, func(o *clustermap.OSDMap, _ *clustermap.FSMap) {
			o.PGs[wire.PGID{Pool: 1}] = clustermap.PGConfig{Primary: 0, InSync: []clustermap.Member{{ID: 0}}}
		}},
		{"PG_STUCK", 2, func(o *clustermap.OSDMap, _ *clustermap.FSMap) {
			o.PGs[wire.PGID{Pool: 1}] = clustermap.PGConfig{Primary: wire.NoOSD, InSync: []clustermap.Member{{ID: 0}}}
		}},
		{"OSD_FULL", 2, func(o *clustermap.OSDMap, _ *clustermap.FSMap) { o.Full = true }},
		{"OSD_NEARFULL", 1, func(o *clustermap.OSDMap, _ *clustermap.FSMap) { o.NearFull = true }},
		{"RANK_NONE", 2, func(_ *clustermap.OSDMap, f *clustermap.FSMap) { delete(f.Ranks, 0) }},
		{"RANK_FAILED", 2, func(_ *clustermap.OSDMap, f *clustermap.FSMap) {
			f.Ranks[0] = clustermap.RankInfo{State: clustermap.RankFailed}
		}},
		{"RANK_DAMAGED", 2, func(_ *clustermap.OSDMap, f *clustermap.FSMap) {
			f.Ranks[0] = clustermap.RankInfo{State: clustermap.RankDamaged}
		}},
		{"RANK_FAILED", 2, func(_ *clustermap.OSDMap, f *clustermap.FSMap) {
			f.MaxRanks, f.Ranks[1] = 2, clustermap.RankInfo{State: clustermap.RankNone}
		}},
		{"RANK_SURPLUS", 1, func(_ *clustermap.OSDMap, f *clustermap.FSMap) {
			f.Ranks[1] = clustermap.RankInfo{State: clustermap.RankActive, Created: true}
		}},
		{"RANK_RECOVERING", 1, func(_ *clustermap.OSDMap, f *clustermap.FSMap) {
			f.Ranks[0] = clustermap.RankInfo{State: clustermap.RankReplay}
		}},
	} {
		om, fm := whole()
		c.hurt(om, fm)
		s := StatusOf(om, fm)
		h := healthOf(s.Warnings)
		if strings.Contains(s.Text(), "mds. ") {
			t.Errorf("%s: a daemon without a name in\n%s", c.code, s.Text())
		}
		found := false
		for _, w := range h.Warnings {
			if w.Code == c.code {
				found = true
			}
			if w.Subject == "" || w.What == "" || w.Do == "" || w.Severity != sevWarn && w.Severity != sevError {
				t.Errorf("%s: incomplete: %+v", c.code, w)
			}
		}
		if !found || h.Exit() != c.exit || !strings.Contains(s.Text(), c.code) {
			t.Errorf("%s: found %v, exit %d, want %d: %+v", c.code, found, h.Exit(), c.exit, h.Warnings)
		}
	}
	// Data that moves to another OSD leaves a PG clean, and is seen all the same.
	om, fm = whole()
	moving := om.PGs[wire.PGID{Pool: 1}]
	moving.Learners = []clustermap.Member{{ID: 2}}
	om.PGs[wire.PGID{Pool: 1}] = moving
	if s := StatusOf(om, fm); s.PGs.Clean != 1 || s.PGs.Filling != 1 || s.Health != "ok" {
		t.Errorf("a PG that moves: %+v", s.PGs)
	}
	for missing, want := range map[uint64]string{0: "being filled\n", 3: "being filled: 3 are missing, 2 a second, about 1s to go\n"} {
		s := StatusOf(om, fm)
		s.Recovery = &Recovery{PGs: 1, Objects: 9, Missing: missing, PerSec: min(missing, 2), ETA: 1}
		if !strings.Contains(s.Text(), "recovery 1 PGs with 9 objects are "+want) {
			t.Errorf("%d missing: %s", missing, s.Text())
		}
	}
	// An OSD that was drained can be removed; one that only left the in-sync sets may come back.
	for _, c := range []struct {
		o  clustermap.OSD
		do string
	}{{clustermap.OSD{ID: 1, In: true}, "start it"}, {clustermap.OSD{ID: 2, In: true}, "osd rm 2"}, {clustermap.OSD{ID: 3, In: true, Reweight: 1 << 16}, "start it"}, {clustermap.OSD{ID: 4, Reweight: 1 << 16}, "osd rm 4"}} {
		om, fm = whole()
		om.OSDs[c.o.ID] = c.o
		if w := StatusOf(om, fm).Warnings; len(w) == 0 || !strings.Contains(w[0].Do, c.do) {
			t.Errorf("%+v is down: %+v, want %q", c.o, w, c.do)
		}
	}
	om, fm = whole()
	s := StatusOf(om, fm)
	if err := s.addDamaged([]byte(`[{"pg":"1.0","broken":0},{"pg":"1.2","broken":2,"broken_names":["10000000001.00000000.dir","x"]}]`)); err != nil {
		t.Fatal(err)
	}
	if h := healthOf(s.Warnings); h.Exit() != 2 || len(h.Warnings) != 1 || h.Warnings[0].Subject != "pg 1.2" || !strings.Contains(h.Text(), "10000000001.00000000.dir, x") || !strings.Contains(h.Text(), "damage ls") || s.Health == "ok" {
		t.Errorf("damaged objects: %+v", h)
	}
	om, fm = whole()
	s = StatusOf(om, fm)
	bugs, err := wrong.Parse([]string{wrong.Faults[0].Name})
	if err != nil {
		t.Fatal(err)
	}
	s.addSeededBugs(bugs)
	if h := healthOf(s.Warnings); h.Exit() != 2 || h.Warnings[0].Code != "WRONG" {
		t.Errorf("seeded bugs: %+v", h)
	}
}

// A monitor that is silent, or hears of no leader, is named with what helps; the others are the quorum.
func TestMonitorsThatAreMissingAreNamed(t *testing.T) {
	s := &Status{Health: "ok"}
	s.addMons([]MonStatus{{"mon.a", "h1:1", MonFollows, ""}, {"mon.b", "h2:1", MonSilent, "refused"}, {"mon.c", "h3:1", MonLeads, ""}, {"mon.d", "h4:1", MonAlone, "it hears of no leader"}})
	h := healthOf(s.Warnings)
	if len(h.Warnings) != 2 || h.Exit() != 1 || h.Warnings[0].Subject != "mon.b" || !strings.Contains(h.Warnings[0].Do, "mon --name b") || h.Warnings[1].Subject != "mon.d" || s.Health == "ok" {
		t.Errorf("%+v", h)
	}
	if !strings.Contains(s.Text(), "2 of 4 in the quorum: mon.a, mon.c (leads)\n") {
		t.Error(s.Text())
	}
}

// A new cluster is slow while its parts wait for each other, which is no reason to warn; afterwards it is.
func TestAStartIsNotSlow(t *testing.T) {
	start := time.Unix(1000, 0)
	at := func(sec, ms float64, what string) watch.Slow {
		return watch.Slow{At: start.Add(time.Duration(sec * float64(time.Second))), Ms: ms, What: what}
	}
	ops := []watch.Slow{at(30, 1000, "late"), at(9, 3500, "after"), at(8, 3500, "begun before"), at(2, 1000, "early")} // the newest first
	for _, s := range []struct {
		now    float64
		n      int
		newest string
	}{{31, 2, "late"}, {80, 1, "late"}, {100, 0, ""}} {
		if n, o := recentSlowOps(ops, start, start.Add(time.Duration(s.now)*time.Second)); n != s.n || o.What != s.newest {
			t.Errorf("after %v s: %d, the newest %q, want %d and %q", s.now, n, o.What, s.n, s.newest)
		}
	}
}
