package store

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

// A member is made equal in one transaction (R8), with copies of all objects that the last writes touched. Files that are written at
// random are full of holes: then a copy is many small pieces, and all of them together are more than the log holds.
func TestCopiesOfSparseObjectsFitIntoOneTransaction(t *testing.T) {
	o := tight()
	o.FS = crashdisk.New(3)
	s := mustOpen(t, "sim", o)
	tx := &osd.Txn{PG: pgA}
	const objects, blocks = 4, 20
	block := func(k, i int) []byte { return fill(BlockBytes, byte(k*blocks+i+1)) }
	for k := range objects {
		x := osd.ObjTxn{Name: fmt.Sprint("o", k), Version: wire.Version{Interval: 1, N: uint64(k) + 1}, Replace: true}
		for i := range blocks {
			x.Muts = append(x.Muts, wire.ObjOp{Kind: wire.ObjWrite, Off: uint64(2 * i * BlockBytes), Data: block(k, i)})
		}
		tx.Objs = append(tx.Objs, x)
	}
	if err := storetest.Do(s, tx); err != nil {
		t.Fatal(err)
	}
	o.FS.(*crashdisk.Disk).Kill()
	s.Close()
	s = mustOpen(t, "sim", o)
	defer s.Close()
	for k := range objects {
		for i := range blocks {
			got := make([]byte, BlockBytes)
			if _, err := s.Read(pgA, fmt.Sprint("o", k), uint64(2*i*BlockBytes), got); err != nil || !bytes.Equal(got, block(k, i)) {
				t.Fatalf("o%d, block %d: %v", k, 2*i, err)
			}
		}
	}
}
