package owners

import (
	"math/rand/v2"
	"testing"
)

func TestTablesAddUpLikeMaps(t *testing.T) {
	rng, sum, table, digest := rand.New(rand.NewPCG(1, 2)), Sum{}, Table(""), uint64(0)
	for range 2000 {
		change := Of(rng.Uint32N(9), rng.Uint32N(3)<<30, Usage{rng.Int64N(3) - 1, rng.Int64N(3) - 1})
		before := table
		sum.Add(change)
		table, digest = table.Plus(change), digest+change.Digest()
		key := rng.Uint64N(40)
		if table != sum.Table() || table.Minus(change) != before || table.Digest() != digest || table.Get(key) != sum[key] {
			t.Fatalf("%x plus %x is %x, want %v", before, change, table, sum)
		}
	}
	if table[:len(table)-1].Digest() == digest {
		t.Error("a truncated table has the same digest")
	}
}
