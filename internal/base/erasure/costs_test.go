package erasure

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func text(n int) []byte {
	var b []byte
	for i := 0; len(b) < n; i++ {
		b = fmt.Appendf(b, "%d,sensor-%d,%d,ok\n", 1_700_000_000+i, i%17, i*i%9973)
	}
	return b[:n]
}

func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}

func TestRoomAtRest(t *testing.T) {
	const mib = 1 << 20
	copies, coded := Costs{Code{K: 1, M: 2}, 3}, Costs{Code{K: 4, M: 2}, 3}
	for _, c := range []struct {
		name        string
		costs       Costs
		content     []byte
		data, plain uint64
		shrinks     bool
	}{
		{"text in copies", copies, text(mib), mib, 3 * mib, true},
		{"text in shards", coded, text(mib), mib, 3 * mib / 2, true},
		{"random bytes", coded, noise(mib), mib, 3 * mib / 2, false},
		{"a small object", copies, text(64 << 10), 64 << 10, 192 << 10, false},
		{"text only where a sample falls", copies, slices.Concat(noise(112<<10), text(32<<10), noise(880<<10)), mib, 3 * mib, false},
		{"random bytes and a hole", copies, slices.Concat(noise(mib/2), make([]byte, mib/2)), mib / 2, 3 * mib / 2, false},
		{"mostly holes", copies, slices.Concat(text(mib/4), make([]byte, 4*mib)), mib / 4, 3 * mib / 4, false},
	} {
		plain, compressed := c.costs.AtRest(c.content, c.data)
		if plain != c.plain || c.shrinks && compressed > plain/2 || !c.shrinks && compressed != plain {
			t.Errorf("%s takes %d bytes, and %d with compression", c.name, plain, compressed)
		}
	}
}
