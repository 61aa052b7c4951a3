package osd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// coldStore is a MemStore with the model of a cache. It lists the reads that would wait for the
// disk under the core's lock: those in a step, of anything that was not read outside before.
type coldStore struct {
	*MemStore
	outside bool
	cached  map[string]bool
	cold    []string
}

func (s *coldStore) touch(kind, name string) {
	key := kind + " of " + name
	if !s.outside && !s.cached[key] {
		s.cold = append(s.cold, key)
	}
	s.cached[key] = true
}

// unlocked runs what the shell does without the core's lock.
func (s *coldStore) unlocked(f func()) {
	s.outside = true
	f()
	s.outside = false
}

func (s *coldStore) Prefetch(_ wire.PGID, name string, steps []wire.ObjOp) {
	s.touch("record", name)
	for _, step := range steps {
		switch step.Kind {
		case wire.ObjOmapGet, wire.ObjOmapRange:
			s.touch("omap", name)
		case wire.ObjRead:
			s.touch("data", name)
		}
	}
}

func (s *coldStore) PrefetchList(pg wire.PGID, after string, max int) { s.ListObjects(pg, after, max) }
func (s *coldStore) AwaitRoom()                                       {}

func (s *coldStore) ListObjects(pg wire.PGID, after string, max int) []wire.ObjVersion {
	objs := s.MemStore.ListObjects(pg, after, max)
	for _, o := range objs {
		s.touch("record", o.Name)
	}
	return objs
}

func (s *coldStore) Stat(pg wire.PGID, name string) (ObjStat, bool) {
	s.touch("record", name)
	return s.MemStore.Stat(pg, name)
}

func (s *coldStore) Read(pg wire.PGID, name string, off uint64, dst []byte) (int, error) {
	if !s.outside { // a job's read does not count for a later step: the object may have changed
		s.touch("data", name)
	}
	return s.MemStore.Read(pg, name, off, dst)
}

func (s *coldStore) OmapGet(pg wire.PGID, name string, keys []string) ([]wire.KV, error) {
	s.touch("omap", name)
	return s.MemStore.OmapGet(pg, name, keys)
}

func (s *coldStore) OmapRange(pg wire.PGID, name, after string, max int) ([]wire.KV, bool, error) {
	if !s.outside { // nor does a job's scan cover other keys
		s.touch("omap", name)
	}
	return s.MemStore.OmapRange(pg, name, after, max)
}

func (s *coldStore) Submit(t *Txn, done func(error)) {
	for _, o := range t.Objs {
		s.touch("record", o.Name)
	}
	s.MemStore.Submit(t, done)
}

func (w *trio) prefetch(to wire.OSDID, m wire.Message) {
	w.caches[to].unlocked(func() { Prefetch(w.caches[to], m) })
}

// evict empties the caches, and forgets the reads so far.
func (w *trio) evict() {
	for _, s := range w.caches {
		clear(s.cached)
		s.cold = nil
	}
}

// changeBehind changes an object in one store, and keeps its version.
func (w *trio) changeBehind(i int, name string, muts ...wire.ObjOp) {
	st, _ := w.stores[i].Stat(testPG, name)
	w.stores[i].Submit(&Txn{PG: testPG, Objs: []ObjTxn{{Name: name, Version: st.Version, Muts: muts}}}, func(error) {})
}

// refill makes osd.2 a learner that compares all versions.
func (w *trio) refill(interval uint64) {
	w.learning(interval)
	w.osds[2].pgs[testPG].learner.Invalidate()
	w.osds[2].pgs[testPG].learner.Begin()
}

var coldScenes = map[string]func(t *testing.T, w *trio){
	"a write that also reads": func(t *testing.T, w *trio) {
		w.put("o", "hello")
		w.evict()
		r := w.op("o", wire.ObjOp{Kind: wire.ObjRead, Len: 9}, wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("!")})
		if string(r.Data[0]) != "hello" {
			t.Errorf("it read %q", r.Data)
		}
	},
	"a copy of an object that is written all the time": func(t *testing.T, w *trio) {
		w.away(2)
		w.put("o", "x")
		w.evict()
		w.holdJobs[0] = true
		w.learning(3)
		w.run(5)
		writes := 0
		for ; writes < len(w.sentFor) && w.osds[0].Stats().Copied == 0; writes++ {
			var done *Event
			w.caches[0].unlocked(func() { done = fetched(w.sentFor[writes], w.now) })
			w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("x")})
			w.osds[0].Step(done)
			w.run(1)
		}
		w.all("o", strings.Repeat("x", 1+writes))
		if writes != 3 {
			t.Errorf("the object was read %d times", writes)
		}
	},
	"the repair of a large copy that differs": func(t *testing.T, w *trio) {
		w.large("d", 200)
		w.evict()
		w.lose = func(to wire.OSDID, m wire.Message) bool {
			if _, part := m.(*wire.CopyObj); part {
				clear(w.caches[to].cached)
			}
			return false
		}
		for wrong := range 2 {
			w.changeBehind(wrong, "d", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: "surplus"}}})
			if s := w.scrub(true, true); s.Mended != 1 {
				t.Errorf("%+v", s)
			}
			w.same("d", wrong, 2)
		}
	},
	"repairs that arrive after the cache has turned over": func(t *testing.T, w *trio) {
		w.put("o", "hello")
		w.put("p", "world")
		w.stores[0].Damage(testPG, "o")
		w.stores[1].Damage(testPG, "p")
		w.evict()
		w.lose = func(to wire.OSDID, m wire.Message) bool {
			switch m := m.(type) {
			case *wire.ObjFetched:
				delete(w.caches[to].cached, "record of "+m.Object.Name)
			case *wire.ObjMend:
				delete(w.caches[to].cached, "record of "+m.Object.Name)
			}
			return false
		}
		w.scrub(true, false)
		w.all("o", "hello")
		w.all("p", "world")
	},
	"the refill of a copy with many deleted and some missing objects": func(t *testing.T, w *trio) {
		stale := &Txn{PG: testPG}
		for i := range 2000 {
			stale.Objs = append(stale.Objs, ObjTxn{Name: fmt.Sprintf("o%04d", i), Version: wire.Version{Interval: 1, N: 1}})
			if i%100 == 0 {
				w.put(fmt.Sprintf("o%04d+", i), "kept")
				stale.Objs = append(stale.Objs, ObjTxn{Name: fmt.Sprintf("o%04d+", i), Remove: true})
			}
		}
		w.stores[2].Submit(stale, func(error) {})
		w.evict()
		w.refill(2)
		w.run(30)
		own, want := w.stores[2].ListObjects(testPG, "", 3000), w.stores[0].ListObjects(testPG, "", 3000)
		if !slices.Equal(own, want) || len(want) != 20 {
			t.Errorf("the learner has %d objects, and the primary %d", len(own), len(want))
		}
	},
	"reconciliation": func(t *testing.T, w *trio) {
		w.put("o", "old")
		w.lose = func(to wire.OSDID, _ wire.Message) bool { return to == 2 }
		w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("new")})
		w.run(1)
		w.lose = nil
		w.evict()
		w.lead(2, 0)
		w.run(10)
		w.all("o", "new")
	},
}

func TestNoDiskReadUnderTheLock(t *testing.T) {
	for name, scene := range coldScenes {
		t.Run(name, func(t *testing.T) {
			w := newTrio(t)
			scene(t, w)
			for i, s := range w.caches {
				if len(s.cold) > 0 {
					t.Errorf("osd.%d: %d reads under the lock, the first of the %s", i, len(s.cold), s.cold[0])
				}
			}
		})
	}
}

// The store prefetches only as much as a write may return.
func TestAWriteThatWouldReturnTooMuchReadsNothing(t *testing.T) {
	w := newTrio(t)
	w.put("o", strings.Repeat("x", 100<<10))
	w.stores[0].Damage(testPG, "o")
	r := w.op("o", wire.ObjOp{Kind: wire.ObjRead, Len: 1 << 20}, wire.ObjOp{Kind: wire.ObjCreate})
	if damaged := w.osds[0].Stats().Damaged; r.Msg.Errno != object.E2BIG || damaged != 0 {
		t.Errorf("errno %d, and %d reads met the damage", r.Msg.Errno, damaged)
	}
}
