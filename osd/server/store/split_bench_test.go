package store

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

func syntheticName(i int) string { return fmt.Sprintf("%011x.00000000", 1<<40+i) }

// synthesizePG records a log and objects of so many blocks, without their data.
func synthesizePG(t testing.TB, s *Store, pg wire.PGID, objects, blocks int) {
	log := &osd.Txn{PG: pg}
	for n := range uint64(256) {
		log.Append = append(log.Append, osd.LogRec{Version: wire.Version{Interval: 1, N: n + 1}, Rec: fill(100, 'l')})
	}
	noError(t, storetest.Do(s, log))
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range objects {
		refs := make([]ref, blocks)
		for k := range refs {
			refs[k].phys = uint64(1 + i*blocks + k)
		}
		txn := &osd.Txn{PG: pg, Objs: []osd.ObjTxn{{Name: syntheticName(i)}}}
		noError(t, s.replay(&plan{t: txn, ops: []op{{kind: opBlocks, refs: refs}}, ends: []int{1}}))
		s.moved = true
		if i%20_000 == 0 || i == objects-1 {
			noError(t, s.allStored())
		}
	}
}

// BenchmarkSplit splits a PG of 110 KB objects in two, with a log of the usual length and 1000
// writes that no checkpoint has stored. The pause includes their checkpoint. A client then reads
// and rewrites objects until the background pass is finished.
func BenchmarkSplit(b *testing.B) {
	for _, objects := range []int{78_000, 780_000} {
		b.Run(fmt.Sprint(objects, "/deferred"), func(b *testing.B) { timeSplit(b, objects, 2) })
		b.Run(fmt.Sprint(objects, "/at-once"), func(b *testing.B) { timeSplit(b, objects, 0) })
	}
}

func cpuTime(b *testing.B) time.Duration {
	var t unix.Timespec
	noError(b, unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t))
	return time.Duration(t.Nano())
}

func timeSplit(b *testing.B, objects int, deferFor uint32) {
	ms := func(d time.Duration) float64 { return d.Seconds() * 1000 }
	rewrite := func(i int, pgNum uint32) *osd.Txn {
		name := syntheticName(i)
		return &osd.Txn{PG: osd.Place(1, name, pgNum), Objs: []osd.ObjTxn{{Name: name, Muts: []wire.ObjOp{{Kind: wire.ObjWrite, Data: fill(BlockBytes, 'w')}}}}}
	}
	for b.Loop() {
		s := mustOpen(b, b.TempDir(), Options{Create: true, Bytes: 1 << 40})
		synthesizePG(b, s, firstPG, objects, 27)
		var wg sync.WaitGroup
		for i := range 1000 {
			wg.Add(1)
			s.Submit(rewrite(objects-1-i, 1), func(error) { wg.Done() })
		}
		wg.Wait()
		d := deferredSplit(firstPG, 1, 2)
		d.DeferFor = deferFor
		runtime.GC() // of what making the PG has left
		began, cpu := time.Now(), cpuTime(b)
		noError(b, s.Checkpoint()) // which Split would wait for
		b.ReportMetric(ms(time.Since(began)), "checkpoint-ms")
		noError(b, s.Split(d))
		b.ReportMetric(ms(time.Since(began)), "pause-ms")
		b.ReportMetric(ms(cpuTime(b)-cpu), "pause-cpu-ms")
		rng := seeds.Rand(b)
		var waits []time.Duration
		for ; s.Splitting(firstPG); time.Sleep(time.Millisecond) {
			txn, asked := rewrite(rng.IntN(objects), 2), time.Now()
			if _, ok := s.Stat(txn.PG, txn.Objs[0].Name); !ok {
				b.Fatalf("%s is missing", txn.Objs[0].Name)
			}
			noError(b, storetest.Do(s, txn))
			waits = append(waits, time.Since(asked))
		}
		slices.Sort(waits)
		if len(waits) > 0 {
			b.ReportMetric(time.Since(began).Seconds(), "background-s")
			b.ReportMetric(ms(waits[len(waits)*99/100]), "write-p99-ms")
			b.ReportMetric(ms(waits[len(waits)-1]), "write-max-ms")
		}
		if n := s.Count(firstPG) + s.Count(d.Into[0]); n != objects {
			b.Errorf("%d objects are left", n)
		}
		noError(b, errors.Join(s.Err(), s.Close()))
	}
	b.ReportMetric(0, "ns/op")
}
