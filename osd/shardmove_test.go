package osd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// newMovingTrio has "o1" as two compressed copies. Drain marks one holder out, and the third OSD gets its copy.
func newMovingTrio(t *testing.T) (w *trio, from, to wire.OSDID, drain func()) {
	w = newCompressingTrio(t, 1)
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.M = 1 })
	w.writeCoded(1, 1)
	held := w.blockMap("o1").Shards
	from = held[0].Holder.ID
	return w, from, 3 - from - held[1].Holder.ID, func() {
		w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) {
			o := m.OSDs[from]
			o.In = false
			m.OSDs[from] = o
		})
	}
}

func (w *trio) wantShards(id wire.OSDID, want int) {
	w.t.Helper()
	if n := w.stores[id].Count(shards.PG(1)); n != want {
		w.t.Fatalf("osd.%d has %d shards, want %d; %+v", id, n, want, w.coding())
	}
}

// fillTo gives an OSD a size of which it uses so many percent, by an object of another pool.
func (w *trio) fillTo(id wire.OSDID, pct uint64) {
	filler := wire.ObjOp{Kind: wire.ObjWrite, Data: make([]byte, 16*mib), DataLen: 16 * mib}
	for n := range 4 {
		w.stores[id].Submit(&Txn{PG: wire.PGID{Pool: 9}, Objs: []ObjTxn{{Name: fmt.Sprint(n), Muts: []wire.ObjOp{filler}}}}, func(error) {})
	}
	w.stores[id].SetTotal(1 << 30)
	_, used := w.stores[id].Space()
	w.stores[id].SetTotal(used * 100 / pct)
}

func TestAMovedShardStaysUntilItsNewCopyHasBeenRead(t *testing.T) {
	w, from, to, drain := newMovingTrio(t)
	drain()
	w.run(70) // the holder's sweep comes by
	w.wantShards(to, 1)
	w.wantShards(from, 1)
	bad := w.stores[to].ListObjects(shards.PG(1), "", 1)[0].Name
	w.stores[to].DamageAt(shards.PG(1), bad, 0, 1)
	w.run(80)
	if _, kept := w.stores[to].Stat(shards.PG(1), bad); kept || w.coding().Misplaced != 1 {
		t.Errorf("the bad copy is kept: %v; %+v", kept, w.coding())
	}
	w.wantShards(from, 1)

	w.run(400)
	w.wantShards(to, 1)
	w.wantShards(from, 0)
	w.wantContent("o1", textBytes(256<<10))
}

func TestAWiderProfileKeepsTheOldShardsUntilTheNewOnesHaveBeenRead(t *testing.T) {
	w, _, added, _ := newMovingTrio(t)
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.M = 2 })
	for w.stores[added].Count(shards.PG(1)) == 0 {
		w.run(1)
	}
	w.stores[added].DamageAt(shards.PG(1), w.stores[added].ListObjects(shards.PG(1), "", 1)[0].Name, 0, 1)
	w.run(155)
	if n := len(w.blockMap("o1").Shards); n != 2 {
		t.Errorf("the map names %d shards, of which one is bad", n)
	}
	w.run(1000)
	if n := len(w.blockMap("o1").Shards); n != 3 {
		t.Errorf("the map names %d shards after another attempt: %+v", n, w.coding())
	}
	w.wantContent("o1", textBytes(256<<10))
}

func TestWritesDoNotHoldUpTheMoveOfAShard(t *testing.T) {
	w, from, _, drain := newMovingTrio(t)
	drain()
	for i := range 8 {
		w.send(testPG, 1, "o1", wire.ObjOp{Kind: wire.ObjWrite, Off: uint64(i), Data: textBytes(192 << 10)})
		w.run(100)
	}
	w.wantShards(from, 0)
}

func TestADeepScrubCountsOnlyWhenAllShardsWereChecked(t *testing.T) {
	w, _, _, _ := newMovingTrio(t)
	silent := true
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		get, is := m.(*wire.ShardGet)
		return silent && is && get.Use == wire.ShardForVerify
	}
	scrub := func(ticks int) PGState {
		t.Helper()
		if !w.osds[0].Scrubbed(testPG).Running {
			if err := w.osds[0].Scrub(testPG, true, false); err != nil {
				t.Fatal(err)
			}
		}
		w.run(ticks)
		return w.osds[0].Query(w.now)[0]
	}
	if s := scrub(5); s.DeepScrubbedAt != 0 || !s.Scrub.Running {
		t.Errorf("while a holder is asked: %+v", s)
	}
	if s := scrub(1000); s.DeepScrubbedAt != 0 || s.Scrub.Running || s.Scrub.Unread != 1 {
		t.Errorf("after its silence: %+v", s)
	}
	silent = false
	if s := scrub(50); s.DeepScrubbedAt == 0 || s.Scrub.Unread != 0 {
		t.Errorf("after its answer: %+v", s)
	}
}

func TestAMoveLeavesRoomForClientsAndARebuildDoesNotWait(t *testing.T) {
	w, from, to, drain := newMovingTrio(t)
	w.fillTo(to, 91)
	drain()
	w.run(300)
	w.wantShards(to, 0)
	if want := fmt.Sprintf("osd.%d is nearly full", to); w.coding().Waits != want {
		t.Errorf("the primary reports %+v", w.coding())
	}

	old := w.stores[from].ListObjects(shards.PG(1), "", 1)[0].Name
	w.stores[from].DamageAt(shards.PG(1), old, 0, 1)
	w.osds[0].pgs[testPG].coder.Scrub(true, "")
	w.run(10)
	w.wantShards(to, 1)
	w.wantShards(from, 0)
}

func TestEncodingFillsNoDiskThatItDoesNotRelieve(t *testing.T) {
	for name, c := range map[string]struct {
		class   string
		used    map[wire.OSDID]uint64 // osd.2 is no member
		encoded int
	}{
		"a holder has room":            {"hdd", map[wire.OSDID]uint64{2: 88}, 1},
		"a holder is nearly full":      {"", map[wire.OSDID]uint64{2: 91}, 0},
		"a member is nearly full":      {"", map[wire.OSDID]uint64{1: 92}, 1},
		"both are":                     {"", map[wire.OSDID]uint64{1: 92, 2: 92}, 1},
		"both are, in different class": {"hdd", map[wire.OSDID]uint64{1: 92, 2: 92}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrioWith(t, Config{CodeAfterNs: 1e9})
			w.code(2, c.class)
			w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) {
				for id, pct := range c.used {
					w.fillTo(id, pct)
					o := m.OSDs[id]
					o.Total, o.Used = w.stores[id].Space()
					m.OSDs[id] = o
				}
			})
			w.writeCoded(1, 1)
			w.wantShards(2, c.encoded)
			if waits := w.coding().Waits; strings.Contains(waits, "osd.2 is nearly full") != (c.encoded == 0) {
				t.Errorf("encoding waits because %q", waits)
			}
		})
	}
}

func TestALearnerLeavesRoomForClientsUnlessThePGLacksAReplica(t *testing.T) {
	w := newTrio(t)
	w.configure(2, []wire.OSDID{0, 1})
	w.put("o", "data")
	w.fillTo(2, 91)
	setSize := func(size int) {
		m := testMap(wire.Epoch(1+size), 3, 0, 0, 1, 2)
		cfg, pool := m.PGs[testPG], m.Pools[1]
		cfg.InSync, cfg.Learners = cfg.InSync[:2], cfg.InSync[2:]
		pool.Size = size
		m.PGs[testPG], m.Pools[1] = cfg, pool
		for _, o := range w.osds {
			o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
		}
		w.run(100)
	}
	copies := 0
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		if _, ok := m.(*wire.CopyObj); ok {
			copies++
		}
		return false
	}
	setSize(2)
	if waits := w.osds[2].Query(w.now)[0].Waits; w.at(2, "o") == "data" || copies > 2 || !strings.Contains(fmt.Sprint(waits), "room on osd.2") {
		t.Errorf("a move has sent %d copies, and waits for %q", copies, waits)
	}
	setSize(3)
	if got := w.at(2, "o"); got != "data" {
		t.Errorf("the missing replica is %q", got)
	}
}
