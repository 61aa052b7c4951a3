package erasure

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"
)

func sample(n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(i*i + i/251)
	}
	return data
}

func usedBuffer(n int) []byte { return bytes.Repeat([]byte{0xee}, n) }

func encode(t testing.TB, c Code, data []byte) [][]byte {
	t.Helper()
	shards, err := c.Encode(data, usedBuffer)
	if err != nil {
		t.Fatal(err)
	}
	return shards
}

// Stored shards depend on these values, so they must never change. They follow from the definition
// in docs/formats.md, and were computed without the library.
func TestGoldenVectors(t *testing.T) {
	for _, golden := range []struct {
		code           Code
		matrix, parity string
	}{
		{Code{2, 1}, "0302",
			"70146d054e3d18d9bf1ae8be402f96fa5eb748d821b71343854234eb8a10eb25"},
		{Code{4, 2}, "1b1c1214 1c1b1412",
			"3735c3c4b5eda037874b096238785ded4abedde77969b609aed5e909996c7f95"},
		{Code{8, 3}, "1a84ba33e710c627 841a33ba10e727c6 ba331a84c627e710",
			"3ac13108f5a3b6c46f2a0e74a758d1a586f707c378d3184904d95e03fdd3bd8c"},
		{Code{16, 4}, "21b5f685df02b7873edd4aa48dda6130 b52185f602df87b7dd3ea44ada8d3061 f68521b5b787df024aa43edd61308dda 85f6b52187b702dfa44add3e3061da8d",
			"dfbd2c89caf78596f61c56a11692dd197fdce881bb01ec0dcc801615525f3c6f"},
	} {
		c := golden.code
		identity := make([]byte, c.K*BlockBytes)
		for i := range c.K {
			identity[i*BlockBytes+i] = 1
		}
		var rows []string
		for _, shard := range encode(t, c, identity)[c.K:] {
			rows = append(rows, hex.EncodeToString(shard[:c.K]))
		}
		if got := strings.Join(rows, " "); got != golden.matrix {
			t.Errorf("%v has the parity rows %s, want %s", c, got, golden.matrix)
		}
		data := sample(c.K * BlockBytes)
		all := slices.Concat(encode(t, c, data)...)
		if got := fmt.Sprintf("%x", sha256.Sum256(all[len(data):])); got != golden.parity || !bytes.Equal(all[:len(data)], data) {
			t.Errorf("%v has other data shards, or the parity %s, want %s", c, got, golden.parity)
		}
	}
}

func TestAnyKShardsGiveARangeOfTheOthers(t *testing.T) {
	c := Code{4, 2}
	whole := encode(t, c, sample(c.K*(2*stripeBytes+BlockBytes)))
	for lost := uint(1); lost < 1<<len(whole); lost++ {
		for wanted := range whole {
			shards := make([][]byte, len(whole))
			for i := range shards {
				if lost>>i&1 == 0 {
					shards[i] = whole[i][BlockBytes:]
				}
			}
			err := c.Rebuild(shards, []int{wanted})
			if bits.OnesCount(lost) > c.M && lost>>wanted&1 == 1 {
				if err == nil {
					t.Errorf("without %06b, shard %d is rebuilt", lost, wanted)
				}
			} else if bits.OnesCount(lost) <= c.M && (err != nil || !bytes.Equal(shards[wanted], whole[wanted][BlockBytes:])) {
				t.Errorf("without %06b, shard %d is wrong: %v", lost, wanted, err)
			}
		}
	}
}

func TestShardsAreWholeBlocks(t *testing.T) {
	c := Code{4, 2}
	for size, want := range map[uint64]uint64{1: 4096, 16384: 4096, 16385: 8192, 4 << 20: 1 << 20} {
		if got := c.ShardBytes(size); got != want {
			t.Errorf("%d bytes have shards of %d, want %d", size, got, want)
		}
	}
	if _, err := c.Encode(make([]byte, 5*BlockBytes), usedBuffer); err == nil {
		t.Error("five blocks were cut into four shards")
	}
}

func BenchmarkEncode(b *testing.B) {
	data := sample(4 << 20)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		encode(b, Code{4, 2}, data)
	}
}
