package store

import (
	"testing"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store/storetest"
	"github.com/capstan-fs/capstan/wire"
)

// Repairs are simulated on a MemStore, so both must give the same sums, for marked blocks too.
func TestBlockSumsAreThoseOfTheMemStore(t *testing.T) {
	s, model := mustOpen(t, t.TempDir(), tight()), osd.NewMemStore(wire.UUID{1})
	tx := put("o", 1, BlockBytes, fill(4*BlockBytes+100, 'a'))
	tx.Objs[0].Muts = append(tx.Objs[0].Muts, wire.ObjOp{Kind: wire.ObjDamage, Off: 4 * BlockBytes, Len: BlockBytes + 100})
	model.Submit(tx, nil)
	if err := storetest.Do(s, tx); err != nil {
		t.Fatal(err)
	}
	for _, next := range []func() error{s.Checkpoint, s.Close} {
		for off := uint64(0); off < 7*BlockBytes; off += BlockBytes {
			want, exists := model.BlockSum(pgA, "o", off)
			if got, ok := s.BlockSum(pgA, "o", off); got != want || ok != exists {
				t.Errorf("at %d: %08x, %v; want %08x, %v", off, got, ok, want, exists)
			}
		}
		if err := next(); err != nil {
			t.Fatal(err)
		}
	}
}
