package osd

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

func commitAll(st *MemStore, txns []*Txn) {
	for _, txn := range txns {
		st.Submit(txn, func(error) {})
	}
	st.Commit(-1)
}

func disown(t *testing.T, st *MemStore) {
	err := Disown(st, testMap(1, 1, 0, 0, 1, 2), func(txns []*Txn) error {
		commitAll(st, txns)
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

func TestDisownMergesASplitBackWhereverItCrashes(t *testing.T) {
	m := testMap(1, 1, 0, 0, 1, 2)
	pgNum := m.Pools[testPG.Pool].PGNum
	child := wire.PGID{Pool: testPG.Pool, Num: pgNum + testPG.Num}
	var pairs []wire.KV
	for i := range 200 { // several parts
		pairs = append(pairs, wire.KV{Key: fmt.Sprintf("%03d", i), Val: bytes.Repeat([]byte{byte(i)}, 60_000)})
	}
	version := wire.Version{Interval: 1, N: 7}
	for commits, done := 0, false; !done; commits++ {
		st := newTrio(t).stores[0].Image()
		st.Submit(&Txn{PG: child, Meta: []wire.KV{pgNumKV(2 * pgNum)}, Objs: []ObjTxn{
			{Name: "dir", Version: version, Muts: []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: pairs}}},
			{Name: "file", Version: version, Muts: []wire.ObjOp{{Kind: wire.ObjWrite, DataLen: 4, Data: []byte("data")}}},
		}}, func(error) {})
		st.Commit(-1)
		left := commits
		done = Disown(st, m, func(txns []*Txn) error {
			if left--; left < 0 {
				return errors.New("a crash")
			}
			commitAll(st, txns)
			return nil
		}) == nil
		disown(t, st)

		got, _, err := st.OmapRange(testPG, "dir", "", len(pairs)+1)
		if err != nil || !reflect.DeepEqual(got, pairs) {
			t.Errorf("after %d commits, the omap has %d pairs: %v", commits, len(got), err)
		}
		data := make([]byte, 4)
		if _, err := st.Read(testPG, "file", 0, data); err != nil || string(data) != "data" || slices.Contains(st.PGs(), child) {
			t.Errorf("after %d commits, the store has %v, and the file %q: %v", commits, st.PGs(), data, err)
		}
	}
}

func TestTwoDisownedCopiesNeverLookAlike(t *testing.T) {
	w := newTrio(t)
	w.put("o", "data")
	first, second := w.stores[0].Image(), w.stores[1].Image()
	disown(t, first)
	disown(t, second)
	a, _ := first.Stat(testPG, "o")
	if b, _ := second.Stat(testPG, "o"); a.Version == b.Version {
		t.Errorf("both have the version %v, so neither would be refilled from the other", a.Version)
	}
}

func TestDisownFreesTheShardsOfAPoolThatTheMapLacks(t *testing.T) {
	hidden := shards.PG(testPG.Pool + 7)
	w := afterOtherHistory(t, &Txn{PG: hidden, Objs: []ObjTxn{{Name: "shard", Version: wire.Version{Interval: 1, N: 7}}}})
	if slices.Contains(w.stores[0].PGs(), hidden) {
		t.Error("the shards stay")
	}
}
