package store

import (
	"errors"
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// watchedMeta calls a function after each read of an object's record.
type watchedMeta struct {
	metaDB
	onGet func()
}

func (m *watchedMeta) get(bucket byte, key []byte) ([]byte, error) {
	v, err := m.metaDB.get(bucket, key)
	if bucket == bktObj {
		m.onGet()
	}
	return v, err
}

func TestPrefetchReadsWithoutTheLock(t *testing.T) {
	s, err := Open(t.TempDir(), Options{Create: true, Bytes: 8 << 20, CacheObjects: 16, CheckpointMax: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	pg := wire.PGID{Pool: 1}
	// writeCold stores a version of "o", and then enough others to evict it.
	writeCold := func(n uint64) {
		txn := &osd.Txn{PG: pg, Objs: []osd.ObjTxn{{Name: "o", Version: wire.Version{Interval: 1, N: n}}}}
		for i := range 20 {
			txn.Objs = append(txn.Objs, osd.ObjTxn{Name: fmt.Sprint("p", i), Version: txn.Objs[0].Version})
		}
		done := make(chan error, 1)
		s.Submit(txn, func(err error) { done <- err })
		if err := errors.Join(<-done, s.Checkpoint()); err != nil {
			t.Fatal(err)
		}
	}
	reads := 0
	meta := &watchedMeta{s.meta, func() { reads++ }}
	s.mu.Lock()
	s.meta = meta
	s.mu.Unlock()

	writeCold(1)
	reads = 0
	s.Prefetch(pg, "o", nil)
	prefetched := reads
	if st, _ := s.Stat(pg, "o"); prefetched != 1 || reads != 1 || st.Version.N != 1 {
		t.Errorf("%d reads by Prefetch, %d in all; %+v", prefetched, reads, st)
	}

	// The store works while the read waits. What the read returns is then out of date.
	writeCold(2)
	meta.onGet = func() {
		meta.onGet = func() {}
		writeCold(3)
	}
	s.Prefetch(pg, "o", nil)
	if st, _ := s.Stat(pg, "o"); st.Version.N != 3 {
		t.Errorf("a stale record was cached: %+v", st)
	}
}
