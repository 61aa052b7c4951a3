package store

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

var firstPG = wire.PGID{Pool: 1}

// deferredSplit is what an OSD asks for when the pool grows from n to m PGs.
func deferredSplit(pg wire.PGID, n, m uint32) *osd.Split {
	return &osd.Split{PG: pg, Into: clustermap.SplitInto(pg, n, m), DeferFor: m,
		Of:   func(name string) wire.PGID { return osd.Place(pg.Pool, name, m) },
		Meta: []wire.KV{{Key: "pg_num", Val: []byte{0, 0, byte(m >> 8), byte(m)}}}}
}

// event is a transaction, a split, or else a step of the background pass.
type event struct {
	txn   *osd.Txn
	split *osd.Split
}

func (e event) run(s *Store) error {
	switch {
	case e.txn != nil:
		return storetest.Do(s, e.txn)
	case e.split != nil:
		return s.Split(e.split)
	case s.o.manualRekey:
		return s.rekeyStep()
	}
	time.Sleep(rekeyPause)
	return nil
}

type models map[wire.PGID]*storetest.Model

func (ms models) apply(e event) {
	if e.txn != nil {
		ms[e.txn.PG].Apply(e.txn)
	} else if e.split != nil {
		storetest.Split(ms, e.split)
	}
}

func modelsAfter(events []event) models {
	ms := models{firstPG: storetest.NewModel()}
	for _, e := range events {
		ms.apply(e)
	}
	return ms
}

const scriptNames = 40

// splitScript fills one PG and then splits it and its descendants, each at its own pace and before
// earlier splits are finished. Between the splits, objects change and PGs are removed and refilled.
func splitScript(seed uint64, length int) []event {
	rng := rand.New(rand.NewPCG(seed, 79))
	fill := &osd.Txn{PG: firstPG}
	for i := range scriptNames {
		fill.Objs = append(fill.Objs, osd.ObjTxn{Name: fmt.Sprintf("o%02d", i), Muts: []wire.ObjOp{
			{Kind: wire.ObjWrite, Data: make([]byte, 100*(i%3))},
			{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: "k00", Val: []byte{byte(i)}}}}}})
	}
	events, ids, pgNum := []event{{txn: fill}}, []wire.PGID{firstPG}, map[wire.PGID]uint32{firstPG: 1}
	gen := &storetest.Gen{Rng: rng, Big: 9000, Names: scriptNames}
	for len(events) < length {
		pg := ids[rng.IntN(len(ids))]
		switch n, dice := pgNum[pg], rng.IntN(8); {
		case len(ids) == 1 || dice == 0 && n < 12:
			d := deferredSplit(pg, n, n+1+rng.Uint32N(n+1))
			if len(d.Into) == 0 {
				continue
			}
			for _, id := range append(d.Into, pg) {
				pgNum[id] = d.DeferFor
			}
			events, ids = append(events, event{split: d}), append(ids, d.Into...)
		case dice <= 2:
			events = append(events, event{})
		default:
			gen.PG = pg
			t := gen.Next()
			// A PG also removes objects that it has given away, when it follows its log.
			t.Objs = slices.DeleteFunc(t.Objs, func(x osd.ObjTxn) bool { return !x.Remove && osd.Place(1, x.Name, n) != pg })
			t.Cut, t.Trim = nil, (wire.Version{})
			if !t.RemovePG {
				t.Meta = append(t.Meta, wire.KV{Key: "used", Val: []byte{1}})
			}
			events = append(events, event{txn: t})
		}
	}
	return events
}

// counted replaces the estimates of a splitting PG by counts.
type counted struct{ *Store }

func (s counted) Count(pg wire.PGID) int { return len(s.ListObjects(pg, "", 1000)) }

func (s counted) Bytes(pg wire.PGID) (sum uint64) {
	for _, o := range s.ListObjects(pg, "", 1000) {
		st, _ := s.Stat(pg, o.Name)
		sum += st.Allocated
	}
	return sum
}

func (ms models) diff(s *Store) error {
	stored := s.PGs()
	for _, pg := range stored {
		if ms[pg] == nil {
			return fmt.Errorf("pg %v should not exist", pg)
		}
	}
	for pg, m := range ms {
		view := osd.Store(s)
		if s.Splitting(pg) {
			view = counted{s}
		}
		if err := m.Diff(view, pg); err != nil {
			return err
		}
		if want := len(m.Objs)+len(m.Meta) > 0; slices.Contains(stored, pg) != want {
			return fmt.Errorf("pg %v should exist: %v, but the store has %v", pg, want, stored)
		}
		for i := range scriptNames {
			name := fmt.Sprintf("o%02d", i)
			s.Prefetch(pg, name, nil)
			if _, exists := s.Stat(pg, name); exists != (m.Objs[name] != nil) {
				return fmt.Errorf("pg %v finds %s: %v", pg, name, exists)
			}
		}
	}
	return s.verify()
}

func backlogs(s *Store) int { return int(s.Counters().Backlogs) }

// finishSplits returns once no backlog is left.
func finishSplits(s *Store) (err error) {
	for backlogs(s) > 0 && err == nil {
		err = errors.Join(event{}.run(s), s.Err())
	}
	return err
}

func manualOptions(disk *crashdisk.Disk) Options {
	o := crashOptions(disk)
	o.splitAtOnce, o.manualRekey = 2, true
	return o
}

func TestDeferredSplitsMatchTheModel(t *testing.T) {
	most := 0
	for seed := range uint64(40) {
		disk, ms := crashdisk.New(seed), modelsAfter(nil)
		s := mustOpen(t, "sim", manualOptions(disk))
		for i, e := range splitScript(seed, 80) {
			noError(t, e.run(s))
			ms.apply(e)
			most = max(most, backlogs(s))
			if i%13 == 12 {
				disk.Kill()
				abandonSimulated(s)
				s = mustOpen(t, "sim", manualOptions(disk))
			}
			if i%3 != 0 && e.split == nil { // comparing also changes what is cached
				continue
			}
			if err := ms.diff(s); err != nil {
				t.Fatalf("seed %d, event %d: %v", seed, i, err)
			}
		}
		noError(t, errors.Join(finishSplits(s), ms.diff(s), s.Close()))
	}
	if most < 3 {
		t.Errorf("at most %d splits were unfinished at a time", most)
	}
}

// abandonSimulated ends a store whose disk has crashed, so that Close can only fail.
func abandonSimulated(s *Store) { _ = s.Close() }

// After a crash, the event under way has happened wholly or not at all, and the splits finish.
func TestCrashAtEveryIOOfDeferredSplits(t *testing.T) {
	for seed := range uint64(2) {
		events, unfinished := splitScript(seed, 40), 0
		for range 30 {
			events = append(events, event{})
		}
		for n, whole := 1, false; !whole; n++ {
			disk, done := crashdisk.New(seed<<32|uint64(n)), 0
			disk.CrashAt(n)
			if s, err := Open("sim", manualOptions(disk)); err == nil {
				for done < len(events) && events[done].run(s) == nil {
					done++
				}
				abandonSimulated(s)
			}
			if whole = !disk.Crashed(); whole && done < len(events) {
				t.Fatalf("seed %d: event %d failed without a crash", seed, done)
			}
			disk.Recover()
			s := mustOpen(t, "sim", manualOptions(disk))
			ms := modelsAfter(events[:done])
			err := ms.diff(s)
			if err != nil && done < len(events) {
				ms.apply(events[done])
				err = ms.diff(s)
			}
			unfinished += min(backlogs(s), 1)
			if err = errors.Join(err, finishSplits(s), ms.diff(s), s.Close()); err != nil {
				t.Fatalf("seed %d, crash at I/O %d in event %d: %v", seed, n, done, err)
			}
		}
		t.Logf("seed %d: %d crashes left a split unfinished", seed, unfinished)
		if unfinished == 0 {
			t.Fail()
		}
	}
}

// On bbolt, with the background pass running. Fsck accepts the store at every stage.
func TestDeferredSplitsOnDisk(t *testing.T) {
	dir, o, ms := t.TempDir(), tight(), modelsAfter(nil)
	o.splitAtOnce, o.DirtyObjects = 2, 6
	s := mustOpen(t, dir, o)
	for i, e := range splitScript(3, 120) {
		noError(t, e.run(s))
		ms.apply(e)
		noError(t, ms.diff(s))
		if i%30 == 1 {
			abandon(t, s)
			if c := fsck(t, dir); c.Found > 0 {
				t.Fatalf("event %d: %+v", i, c.Findings)
			}
			s = mustOpen(t, dir, o)
		}
	}
	noError(t, errors.Join(finishSplits(s), ms.diff(s), s.Close()))
}

// Releases 0.1.0 and 0.2.0 pass every value of the bucket to decodeHead.
func TestOlderReleasesRefuseOnlyAnUnfinishedSplit(t *testing.T) {
	s := mustOpen(t, "sim", manualOptions(crashdisk.New(1)))
	asOlderRelease := func() (err error) {
		noError(t, s.meta.scan(bktPG, nil, func(_, v []byte) bool {
			err = new(pgState).decodeHead(v)
			return err == nil
		}))
		return err
	}
	noError(t, splitScript(0, 1)[0].run(s))
	plain := deferredSplit(firstPG, 1, 2)
	plain.DeferFor = 0
	noError(t, errors.Join(s.Split(plain), asOlderRelease(), s.Split(deferredSplit(firstPG, 2, 4))))
	if err := asOlderRelease(); !errors.Is(err, ErrFormat) {
		t.Errorf("an older release would open the store and miss objects: %v", err)
	}
	noError(t, errors.Join(finishSplits(s), asOlderRelease(), s.Close()))
}

func TestAPlainSplitWaitsForADeferredOne(t *testing.T) {
	o := manualOptions(crashdisk.New(1))
	o.manualRekey = false
	s := mustOpen(t, "sim", o)
	plain := deferredSplit(wire.PGID{Pool: 1, Num: 1}, 2, 4)
	plain.DeferFor = 0
	events := append(splitScript(0, 1), event{split: deferredSplit(firstPG, 1, 2)}, event{split: plain})
	for _, e := range events {
		noError(t, e.run(s))
	}
	noError(t, errors.Join(modelsAfter(events).diff(s), s.Close()))
}

func TestAParentCannotOverwriteAnHeirsRecord(t *testing.T) {
	disk := crashdisk.New(1)
	s := mustOpen(t, "sim", manualOptions(disk))
	events := append(splitScript(0, 1), event{split: deferredSplit(firstPG, 1, 2)})
	noError(t, errors.Join(events[0].run(s), events[1].run(s)))
	ms := modelsAfter(events)
	name := slices.Min(slices.Collect(maps.Keys(ms[wire.PGID{Pool: 1, Num: 1}].Objs)))
	if storetest.Do(s, &osd.Txn{PG: firstPG, Objs: []osd.ObjTxn{{Name: name}}}) == nil {
		t.Errorf("the parent has written %s", name)
	}
	abandonSimulated(s)
	s = mustOpen(t, "sim", manualOptions(disk))
	noError(t, errors.Join(ms.diff(s), s.Close()))
}

// countingMeta counts the object records that are read or written.
type countingMeta struct {
	metaDB
	records atomic.Int64
}

func (m *countingMeta) scan(bucket byte, from []byte, fn func(k, v []byte) bool) error {
	return m.metaDB.scan(bucket, from, func(k, v []byte) bool {
		m.records.Add(1)
		return fn(k, v)
	})
}

func (m *countingMeta) update(b *batch) error {
	m.records.Add(int64(len(b.put[bktObj])))
	return m.metaDB.update(b)
}

func TestTheWorkOfASplitDoesNotGrowWithThePG(t *testing.T) {
	for _, objects := range []int{3000, 30_000} {
		s := mustOpen(t, "sim", Options{Create: true, FS: crashdisk.New(1), Bytes: 1 << 20, CheckpointMax: -1, manualRekey: true})
		synthesizePG(t, s, firstPG, objects, 0)
		meta := &countingMeta{metaDB: s.meta}
		s.mu.Lock()
		s.meta = meta
		s.mu.Unlock()
		atMost := func(what string, limit int64) {
			t.Helper()
			if n := meta.records.Swap(0); n > limit {
				t.Fatalf("%d objects: %s took %d records, more than %d", objects, what, n, limit)
			}
		}
		noError(t, s.Split(deferredSplit(firstPG, 1, 3)))
		atMost("the split", 0)
		for backlogs(s) > 0 {
			sum := 0
			for num, part := range []int{4, 2, 4} { // pg 1 has not split into 1 and 3
				pg := wire.PGID{Pool: 1, Num: uint32(num)}
				n := s.Count(pg)
				sum += n
				if n < objects/part*9/10 || n > objects/part*11/10 {
					t.Errorf("pg %v counts %d of %d objects", pg, n, objects)
				}
				s.ListObjects(pg, "", 100)
				atMost("a listing of 100", 700)
			}
			if sum != objects {
				t.Errorf("the PGs count %d of %d objects", sum, objects)
			}
			noError(t, s.rekeyStep())
			atMost("a step", 3*2048+1)
		}
		noError(t, errors.Join(s.verify(), s.Close()))
	}
}
