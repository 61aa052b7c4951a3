package osd

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/recovery"
	"github.com/capstan-fs/capstan/wire"
)

// withSalvagedPrimary has restarted osd.0 on a store that has lost the object "gone" and the PG's pg_num.
func withSalvagedPrimary(t *testing.T) *trio {
	w := newTrio(t)
	w.put("kept", "one")
	w.put("gone", "two")
	image := w.stores[0].Image()
	image.Submit(&Txn{PG: testPG, Objs: []ObjTxn{{Name: "gone", Remove: true}},
		Meta: []wire.KV{{Key: recovery.StateKey, Val: []byte{3, 0, 0, 0, 0, 0, 0, 0, 0}}, {Key: pgNumKey}}}, func(error) {})
	w.startFrom(0, image)
	return w
}

func TestASalvagedCopyLeavesAndIsRefilled(t *testing.T) {
	w := withSalvagedPrimary(t)
	w.configure(2, []wire.OSDID{0, 1, 2})
	w.wantOnlyDropOf(0)
	w.configure(3, []wire.OSDID{1, 2}, 0)
	if got := w.at(0, "gone"); got != "two" || !w.osds[0].Look(testPG).Whole {
		t.Errorf("osd.0 has %q, and says %+v", got, w.osds[0].Look(testPG))
	}
}

// Its missing objects would read as holes, and a learner would delete its good copies of them.
func TestASalvagedLastMemberWaitsForTheOperator(t *testing.T) {
	w := withSalvagedPrimary(t)
	w.configure(2, []wire.OSDID{0}, 1)
	if s := w.osds[0].Query(w.now)[0]; s.Active || !s.Salvaged || len(w.asked) > 0 {
		t.Fatalf("%+v, with the proposals %+v", s, w.asked)
	}
	revived := testMap(3, 3, 0, 0)
	revived.Losses = []clustermap.Loss{{PG: testPG, PGNum: revived.Pools[testPG.Pool].PGNum, Epoch: 3, Closed: true}}
	w.osds[0].Step(&Event{Kind: EvMap, Now: w.now, Map: revived})
	w.run(40)
	if s := w.osds[0].Query(w.now)[0]; !s.Active || s.Salvaged || w.at(0, "kept") != "one" {
		t.Errorf("after the revival: %+v", s)
	}
}
