package osd

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

func disown(t *testing.T, st *MemStore) {
	err := Disown(st, testMap(1, 1, 0, 0, 1, 2), func(txns []*Txn) error {
		for _, txn := range txns {
			st.Submit(txn, func(error) {})
		}
		st.Commit(-1)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// afterOtherHistory returns a trio whose osd.0 has given the versions of the real writes to others, and has
// written more. The caller may add to its store.
func afterOtherHistory(t *testing.T, add ...*Txn) *trio {
	w, other := newTrio(t), newTrio(t)
	w.put("o", "real")
	for _, name := range []string{"o", "only there", "only there"} {
		other.put(name, "other")
	}
	image := other.stores[0].Image()
	for _, txn := range add {
		image.Submit(txn, func(error) {})
	}
	disown(t, image)
	w.startFrom(0, image)
	return w
}

func TestADisownedCopyIsRefilledAlthoughItsVersionsMatch(t *testing.T) {
	w := afterOtherHistory(t)
	w.configure(2, []wire.OSDID{0, 1, 2})
	w.wantOnlyDropOf(0)
	if got := w.at(0, "o"); got != "other" {
		t.Fatalf("before a whole copy replaces it, the object is %q", got)
	}
	w.configure(3, []wire.OSDID{1, 2}, 0)
	if _, left := w.stores[0].Stat(testPG, "only there"); left || w.at(0, "o") != "real" || !w.osds[0].Look(testPG).Whole {
		t.Errorf("osd.0 has %q and the other history's object (%v), and says %+v", w.at(0, "o"), left, w.osds[0].Look(testPG))
	}
}

func TestDisownKeepsShardsAndUndoesASplit(t *testing.T) {
	hidden := shards.PG(testPG.Pool)
	pgNum := testMap(1, 1, 0, 0).Pools[testPG.Pool].PGNum
	child := wire.PGID{Pool: testPG.Pool, Num: pgNum}
	shard := ObjTxn{Name: "shard", Version: wire.Version{Interval: 1, N: 7}}
	w := afterOtherHistory(t, &Txn{PG: hidden, Objs: []ObjTxn{shard}},
		&Txn{PG: testPG, Meta: []wire.KV{pgNumKV(2 * pgNum)}}, &Txn{PG: child, Meta: []wire.KV{pgNumKV(2 * pgNum)}})
	st := w.stores[0]
	if got, _ := st.Stat(hidden, shard.Name); got.Version != shard.Version || len(st.Meta(hidden, shards.SalvagedKey)) == 0 {
		t.Errorf("the shard is %+v, or no audit is asked for", got)
	}
	if slices.Contains(st.PGs(), child) || DividedFor(st, testPG) != pgNum {
		t.Errorf("the store has %v, divided for %d", st.PGs(), DividedFor(st, testPG))
	}
}

func TestDisownDeletesNoObjectThatASplitHasMoved(t *testing.T) {
	m := testMap(1, 1, 0, 0, 1, 2)
	pgNum := m.Pools[testPG.Pool].PGNum
	st := newTrio(t).stores[0].Image()
	st.Submit(&Txn{PG: wire.PGID{Pool: testPG.Pool, Num: pgNum}, Meta: []wire.KV{pgNumKV(2 * pgNum)},
		Objs: []ObjTxn{{Name: "old", Version: wire.Version{Interval: 1, N: 7}}}}, func(error) {})
	st.Commit(-1)
	err := Disown(st, m, func([]*Txn) error { return errors.New("the store was changed") })
	if err == nil || !strings.Contains(err.Error(), "pg_num") {
		t.Errorf("got %v, want the advice to split the pool", err)
	}
}
