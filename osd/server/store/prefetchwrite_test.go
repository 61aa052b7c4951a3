package store

import (
	"errors"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// readLog lists the keys of meta.db's summary and the blocks that are read.
type readLog struct {
	bitmaps []string
	blocks  []int64
}

type loggedMeta struct {
	metaDB
	log *readLog
}

func (m loggedMeta) get(bucket byte, key []byte) ([]byte, error) {
	if bucket == bktSummary {
		m.log.bitmaps = append(m.log.bitmaps, string(key))
	}
	return m.metaDB.get(bucket, key)
}

type loggedFile struct {
	crashdisk.File
	log *readLog
}

func (f loggedFile) ReadAt(p []byte, off int64) (int, error) {
	for b := off / BlockBytes; b*BlockBytes < off+int64(len(p)); b++ {
		f.log.blocks = append(f.log.blocks, b)
	}
	return f.File.ReadAt(p, off)
}

func TestPrefetchCoversWhatAWriteReads(t *testing.T) {
	s, err := Open(t.TempDir(), Options{Create: true, Bytes: 8 << 20, CheckpointMax: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	pg, data := wire.PGID{Pool: 1}, make([]byte, 64<<10)
	write := wire.ObjOp{Kind: wire.ObjWrite, Off: 4 * BlockBytes, DataLen: uint32(len(data)), Data: data}
	submit := func() error {
		done := make(chan error, 1)
		s.Submit(&osd.Txn{PG: pg, Objs: []osd.ObjTxn{{Name: "o", Muts: []wire.ObjOp{write}}}}, func(err error) { done <- err })
		return <-done
	}
	if err := errors.Join(submit(), s.Checkpoint()); err != nil {
		t.Fatal(err)
	}
	log := &readLog{}
	s.mu.Lock()
	s.alloc.trim(0)
	s.meta = loggedMeta{s.meta, log}
	s.alloc.db, s.data.f = s.meta, loggedFile{s.data.f, log}
	s.mu.Unlock()

	read := wire.ObjOp{Kind: wire.ObjRead, Off: 5*BlockBytes + 1, Len: 2 * BlockBytes}
	s.Prefetch(pg, "o", []wire.ObjOp{read, write})
	prefetched := *log
	*log = readLog{}
	if _, err := s.Read(pg, "o", read.Off, make([]byte, read.Len)); err != nil {
		t.Fatal(err)
	}
	if err := submit(); err != nil {
		t.Fatal(err)
	}
	if len(log.blocks) != 3 || !slices.Equal(log.blocks, prefetched.blocks) {
		t.Errorf("it read the blocks %v, and %v were prefetched", log.blocks, prefetched.blocks)
	}
	if len(log.bitmaps) != 1 || !slices.Contains(prefetched.bitmaps, log.bitmaps[0]) {
		t.Errorf("it read the bitmaps %q, and %q were prefetched", log.bitmaps, prefetched.bitmaps)
	}
}
