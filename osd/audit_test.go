package osd

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// In these tests osd.2 holds shards and no replica, so no log can show what its disk has forgotten.

// reboot starts a new process of an OSD on an image, and tells all OSDs. It lets no time pass.
func (w *trio) reboot(i int, image *MemStore) {
	m := w.osds[0].env.Map.Clone()
	w.osds[i].cfg.Instance.Nonce += 100
	w.startFrom(i, image)
	o := m.OSDs[wire.OSDID(i)]
	o.Instance = w.osds[i].cfg.Instance
	m.OSDs[o.ID] = o
	m.Epoch++
	if cfg := m.PGs[testPG]; i < 2 {
		cfg.Interval++
		m.PGs[testPG] = cfg
	}
	for _, each := range w.osds {
		each.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
}

// writeCoded writes the objects with the numbers from first to last, and lets them be encoded.
func (w *trio) writeCoded(first, last int) {
	for n := first; n <= last; n++ {
		w.op(fmt.Sprint("o", n), wire.ObjOp{Kind: wire.ObjWrite, Data: textBytes(256 << 10)})
	}
	w.run(40)
}

// countProbes counts the requests for checksums that osd.2 gets from now on.
func (w *trio) countProbes() *int {
	n := new(int)
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		if get, ok := m.(*wire.ShardGet); ok && to == 2 && get.Use == wire.ShardForStat {
			*n++
		}
		return false
	}
	return n
}

// wantRebuilt runs until all is well. No report may promise protection while osd.2 lacks a shard.
func (w *trio) wantRebuilt(objects int) {
	w.t.Helper()
	for range 200 {
		s, have := w.coding(), w.stores[2].Count(shards.PG(1))
		if s.Counted && (s.Degraded == 0 || s.SpareOSDs > 0 && w.blockMap("o1").K > 1) {
			if have != objects {
				w.t.Fatalf("osd.2 has %d of %d shards, and the primary reports %+v", have, objects, s)
			}
			return
		}
		w.run(1)
	}
	w.t.Fatalf("the audit does not end: %+v", w.coding())
}

func TestTheShardsThatAnOlderDiskLacksAreRebuilt(t *testing.T) {
	for name, k := range map[string]int{"shards": 2, "compressed copies": 1} {
		for _, newPrimary := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", new primary: ", newPrimary), func(t *testing.T) {
				w := newCompressingTrio(t, k)
				w.writeCoded(1, 5)
				image := w.stores[2].Image()
				w.writeCoded(6, 30)
				w.reboot(2, image)
				if newPrimary {
					w.reboot(0, w.stores[0].Image())
				}
				w.wantRebuilt(30)
			})
		}
	}
}

func TestNewShardsHideNoForgottenOnesFromTheNextPrimary(t *testing.T) {
	w := newCompressingTrio(t, 2)
	image := w.stores[2].Image()
	w.writeCoded(1, 3)
	w.reboot(2, image)
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		get, ok := m.(*wire.ShardGet)
		return ok && get.Use == wire.ShardForStat
	}
	w.writeCoded(4, 12)
	w.lose = nil
	w.reboot(0, w.stores[0].Image())
	w.wantRebuilt(12)
}

func TestAnOrdinaryRestartCostsOnlyASample(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.writeCoded(1, 30)
	probes := w.countProbes()
	w.reboot(2, w.stores[2].Image())
	w.wantRebuilt(30)
	w.run(50)
	if *probes != 4 {
		t.Errorf("osd.2 was asked for %d shards", *probes)
	}
}

func TestTheShardsOfASilentHolderCountAsMissing(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.writeCoded(1, 2)
	w.reboot(2, w.stores[2].Image())
	w.frozen[2] = true
	w.run(650)
	if s := w.coding(); !s.Counted || s.Degraded != 2 || s.SpareOSDs != 0 || s.Lost != 0 {
		t.Errorf("the primary reports %+v", s)
	}
	w.frozen[2] = false
	w.wantRebuilt(2)
}

func TestASalvagedHolderIsAskedForAllShardsOnce(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.writeCoded(1, 30)
	image := w.stores[2].Image()
	oldest := image.ListObjects(shards.PG(1), "", 1)[0].Name
	image.Submit(&Txn{PG: shards.PG(1), Objs: []ObjTxn{{Name: oldest, Remove: true}},
		Meta: []wire.KV{{Key: shards.SalvagedKey, Val: []byte{1}}}}, func(error) {})
	w.reboot(2, image)
	w.wantRebuilt(30)
	w.run(5)

	probes := w.countProbes()
	w.reboot(2, w.stores[2].Image())
	w.wantRebuilt(30)
	if *probes != 5 { // four of the first series, and the rebuilt shard
		t.Errorf("after the next restart, osd.2 was asked for %d shards", *probes)
	}
}

// The holder has acknowledged the shard, but no audit would ask for it, since no map names it yet.
func TestADirectWriteDoesNotOutliveTheProcessOfAHolder(t *testing.T) {
	w := newCodedTrio(t)
	image := w.stores[2].Image()
	w.stuck[1] = true
	w.sendWhole()
	w.run(2)
	w.reboot(2, image)
	w.stuck[1] = false
	w.run(10)
	w.wantDirect(0, 1, 0)
}

// rewinds are the ways in which a map says that the PG has gone on from a copy that may be older.
var rewinds = map[string]func(*clustermap.OSDMap, *clustermap.PGConfig){
	"revived": func(m *clustermap.OSDMap, _ *clustermap.PGConfig) {
		m.AddLoss(testPG)
		m.Losses[0].Closed = false
	},
	"marked": func(_ *clustermap.OSDMap, cfg *clustermap.PGConfig) { cfg.Rewound = cfg.Interval },
	"the awaited store is gone": func(_ *clustermap.OSDMap, cfg *clustermap.PGConfig) {
		cfg.Former = []clustermap.Former{{Member: clustermap.Member{ID: 7}, Since: cfg.Interval}}
	},
}

// rewind tells all OSDs of one. It lets no time pass.
func (w *trio) rewind(change func(*clustermap.OSDMap, *clustermap.PGConfig)) {
	m := w.osds[0].env.Map.Clone()
	m.Epoch++
	cfg := m.PGs[testPG]
	change(m, &cfg)
	m.PGs[testPG] = cfg
	for _, each := range w.osds {
		each.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
}

// freeOldestShard removes a shard that no sample asks for, as a newer copy of the PG would have done.
func (w *trio) freeOldestShard(holder int) {
	oldest := w.stores[holder].ListObjects(shards.PG(1), "", 1)[0].Name
	w.stores[holder].Submit(&Txn{PG: shards.PG(1), Objs: []ObjTxn{{Name: oldest, Remove: true}}}, func(error) {})
}

// firstCompleteReport runs until the primary has one.
func (w *trio) firstCompleteReport() *wire.CodingStat {
	w.t.Helper()
	for range 200 {
		if s := w.coding(); s.Counted {
			return s
		}
		w.run(1)
	}
	w.t.Fatalf("the audit does not end: %+v", w.coding())
	return nil
}

func TestARewoundPGFindsItsFreedShardsAlsoAfterARestart(t *testing.T) {
	for name, change := range rewinds {
		t.Run(name, func(t *testing.T) {
			w := newCompressingTrio(t, 2)
			w.writeCoded(1, 30)
			w.freeOldestShard(1)
			w.freeOldestShard(2)
			w.rewind(change)
			if s := w.firstCompleteReport(); s.Lost != 1 {
				t.Fatalf("the primary reports %+v", s)
			}
			w.reboot(0, w.stores[0].Image())
			if s := w.firstCompleteReport(); s.Lost != 1 {
				t.Errorf("after a restart, the primary reports %+v", s)
			}
		})
	}
}

func TestARewindCostsOneCheckOfAllShards(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.writeCoded(1, 30)
	w.freeOldestShard(2)
	w.rewind(rewinds["revived"])
	w.wantRebuilt(30)
	w.run(5)

	probes := w.countProbes()
	w.reboot(0, w.stores[0].Image())
	w.wantRebuilt(30)
	if *probes > 5 { // four of the first series, and the rebuilt shard
		t.Errorf("after the next restart, osd.2 was asked for %d shards", *probes)
	}
}
