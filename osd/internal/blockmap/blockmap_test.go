package blockmap

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/wire"
)

const size = 5*blockBytes + 100

// sample has a hole in block 2, and shards of three blocks.
func sample() *Map {
	m := New(wire.Version{Interval: 3, N: 7}, erasure.Code{K: 2, M: 1}, size,
		[]wire.Extent{{Off: 0, Len: 2 * blockBytes}, {Off: 3 * blockBytes, Len: 2*blockBytes + 100}})
	for i := range 3 {
		m.Shards = append(m.Shards, Shard{wire.Member{ID: wire.OSDID(i), UUID: wire.UUID{byte(i)}}, wire.Version{Interval: 3, N: uint64(8 + i)}, 0xc0ffee})
	}
	return m
}

func TestTheStoredRecordNeverChanges(t *testing.T) {
	const golden = "01969203070201cd506493" +
		"939200c41000000000000000000000000000000000920308ce00c0ffee" +
		"939201c41001000000000000000000000000000000920309ce00c0ffee" +
		"939202c4100200000000000000000000000000000092030ace00c0ffee" +
		"c4013b"
	if got := hex.EncodeToString(sample().Step().Data); got != golden {
		t.Errorf("the record is %s", got)
	}
	if m, err := Decode(sample().Step().Data); err != nil || !reflect.DeepEqual(m, sample()) {
		t.Errorf("it decodes to %+v: %v", m, err)
	}
}

func TestARecordWhoseSizesDisagreeIsRefused(t *testing.T) {
	for name, spoil := range map[string]func(*Map){
		"no data shards": func(m *Map) { m.K, m.M = 0, 3 },
		"a shard less":   func(m *Map) { m.Shards = m.Shards[:2] },
		"a short bitmap": func(m *Map) { m.Size *= 2 },
	} {
		m := sample()
		spoil(m)
		if _, err := Decode(m.Step().Data); err == nil {
			t.Errorf("a record with %s is accepted", name)
		}
	}
}

func TestRunsEndAtHolesAndShards(t *testing.T) {
	m := sample()
	m.Blocks[0] = 0b101110
	var got []uint64
	for from, to := range m.Runs(blockBytes+1, 1<<30) {
		got = append(got, from, to)
	}
	if want := []uint64{blockBytes + 1, 3 * blockBytes, 3 * blockBytes, 4 * blockBytes, 5 * blockBytes, size}; !slices.Equal(got, want) {
		t.Errorf("runs %v, want %v", got, want)
	}
}

func TestOnlyPartlyChangedBlocksAreRead(t *testing.T) {
	write := func(off, n uint64) wire.ObjOp {
		return wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: make([]byte, n)}
	}
	for _, c := range []struct {
		name string
		op   wire.ObjOp
		read []uint64 // blocks
		left byte
	}{
		{"a whole block", write(blockBytes, blockBytes), nil, 0b111001},
		{"across two blocks", write(blockBytes-1, 2), []uint64{0, 1}, 0b111000},
		{"a hole", write(2*blockBytes+5, 5), nil, 0b111011},
		{"the short last block", write(5*blockBytes, 100), nil, 0b011011},
		{"an append", write(size, 1), []uint64{5}, 0b011011},
		{"a punched hole", wire.ObjOp{Kind: wire.ObjZero, Off: 5, Len: 4 * blockBytes}, []uint64{0, 4}, 0b100000},
		{"a truncation", wire.ObjOp{Kind: wire.ObjTruncate, Off: 3*blockBytes + 1}, []uint64{3}, 0b000011},
		{"an extension", wire.ObjOp{Kind: wire.ObjTruncate, Off: size + 1}, nil, 0b111011},
		{"a truncation to nothing", wire.ObjOp{Kind: wire.ObjTruncate}, nil, 0},
	} {
		var read []uint64
		steps, next := sample().Apply([]wire.ObjOp{c.op}, func(off, end uint64) []byte {
			read = append(read, off/blockBytes)
			return make([]byte, end-off)
		})
		if !slices.Equal(read, c.read) || (next == nil) != (c.left == 0) || next != nil && next.Blocks[0] != c.left {
			t.Errorf("%s reads the blocks %v and leaves %+v", c.name, read, next)
		}
		last := steps[len(steps)-1]
		if next == nil && last.Kind != wire.ObjRmXattr || next != nil && c.left != 0b111011 && !bytes.Equal(last.Data, next.Step().Data) {
			t.Errorf("%s ends with the step %+v", c.name, last)
		}
	}
}
