package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

// synthesize records 4 MiB objects in 100 PGs, without their data. A free block after each object
// makes every group need a bitmap.
func synthesize(b *testing.B, dir string, gib int) {
	const pgs, logEntries, objectBlocks = 100, 1000, 1024
	s := mustOpen(b, dir, Options{Create: true, Bytes: 64 << 40, CheckpointMax: -1})
	next := uint64(1)
	for num := range uint32(pgs) {
		t := &osd.Txn{PG: wire.PGID{Pool: 2, Num: num}}
		for n := range uint64(logEntries) {
			t.Append = append(t.Append, osd.LogRec{Version: wire.Version{Interval: 1, N: n + 1}, Rec: fill(100, 'l')})
		}
		s.mu.Lock()
		noError(b, s.allStored())
		for range (gib*256 + pgs - 1) / pgs {
			refs := make([]ref, objectBlocks)
			for i := range refs {
				refs[i].phys = next + uint64(i)
			}
			objs := []osd.ObjTxn{{Name: fmt.Sprintf("%011x.00000000", next)}}
			noError(b, s.replay(&plan{t: &osd.Txn{PG: t.PG, Objs: objs}, ops: []op{{kind: opBlocks, refs: refs}}, ends: []int{1}}))
			next += objectBlocks + 1
		}
		s.mu.Unlock()
		noError(b, errors.Join(storetest.Do(s, t), s.Checkpoint()))
	}
	noError(b, s.Close())
}

func evictFiles(b *testing.B, dir string) {
	for _, name := range []string{metaName, walName, blockName} {
		f, err := os.Open(filepath.Join(dir, name))
		noError(b, err)
		noError(b, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
	}
}

// BenchmarkColdStart measures from Open to the first durable write, with a cold page cache.
func BenchmarkColdStart(b *testing.B) {
	for _, gib := range []int{102, 1024} {
		b.Run(fmt.Sprint(gib, "GiB"), func(b *testing.B) {
			dir := b.TempDir()
			synthesize(b, dir, gib)
			b.Run("clean", func(b *testing.B) { timeOpen(b, dir, func() {}) })
			b.Run("killed", func(b *testing.B) {
				timeOpen(b, dir, func() {
					s := mustOpen(b, dir, Options{CheckpointMax: -1})
					for n := range uint64(500) {
						noError(b, storetest.Do(s, put(fmt.Sprint(n), n, 0, fill(3*BlockBytes, 'k'))))
					}
					abandon(b, s)
				})
			})
			b.Run("upgraded", func(b *testing.B) {
				timeOpen(b, dir, func() {
					db, err := bbolt.Open(filepath.Join(dir, metaName), 0, &bbolt.Options{NoFreelistSync: true})
					noError(b, err)
					err = db.Update(func(tx *bbolt.Tx) error { return tx.DeleteBucket([]byte{bktSummary}) })
					noError(b, errors.Join(err, db.Close()))
				})
			})
		})
	}
}

func timeOpen(b *testing.B, dir string, prepare func()) {
	b.StopTimer()
	for range b.N {
		prepare()
		evictFiles(b, dir)
		b.StartTimer()
		s := mustOpen(b, dir, Options{})
		noError(b, storetest.Do(s, put("first", 1, 0, fill(1<<20, 'f'))))
		b.StopTimer()
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		b.ReportMetric(float64(m.HeapAlloc>>20), "heap-MiB")
		noError(b, errors.Join(s.audit.finish(), s.Close()))
	}
}
