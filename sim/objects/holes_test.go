package objects

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestSpaceFollowsWritesAndHoles(t *testing.T) {
	const b = blockBytes
	write := func(off, n uint64) wire.ObjOp {
		return wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: make([]byte, n)}
	}
	zero := func(off, n uint64) wire.ObjOp { return wire.ObjOp{Kind: wire.ObjZero, Off: off, Len: n} }
	s := Store{}
	for _, step := range []struct {
		what string
		op   wire.ObjOp
		want []wire.Extent
	}{
		{"a write skips two blocks", write(2*b+5, 5), []wire.Extent{{Off: 2 * b, Len: 10}}},
		{"a write fills two holes", write(b-1, 2), []wire.Extent{{Len: b}, {Off: b, Len: b}, {Off: 2 * b, Len: 10}}},
		{"zeroing frees whole blocks only", zero(1, 2*b), []wire.Extent{{Len: b}, {Off: 2 * b, Len: 10}}},
		{"zeroing reaches past the end", zero(2*b, 1<<40), []wire.Extent{{Len: b}}},
		{"a truncation", wire.ObjOp{Kind: wire.ObjTruncate, Off: 7}, []wire.Extent{{Len: 7}}},
		{"a write skips one block", write(2*b, 1), []wire.Extent{{Len: b}, {Off: 2 * b, Len: 1}}},
		{"a full write", wire.ObjOp{Kind: wire.ObjWriteFull, Data: make([]byte, b+1)}, []wire.Extent{{Len: b}, {Off: b, Len: 1}}},
	} {
		ops := []wire.ObjOp{step.op, {Kind: wire.ObjExtents, Len: 4 * b}, {Kind: wire.ObjStat}}
		errno, res, err := s.Apply(wire.ObjectID{Name: "o"}, ops)
		if errno != 0 || err != nil {
			t.Fatalf("%s: errno %d, %v", step.what, errno, err)
		}
		got, err := wire.Extents(res[1].Data)
		if err != nil || !slices.Equal(got, step.want) || res[2].Allocated != uint64(len(step.want))*b {
			t.Fatalf("%s: extents %v in %d bytes, %v; want %v", step.what, got, res[2].Allocated, err, step.want)
		}
	}
}

func TestExtentsAreClippedToTheRange(t *testing.T) {
	id := wire.ObjectID{Name: "o"}
	s := Store{id: {Data: make([]byte, 2*blockBytes)}}
	errno, res, err := s.Apply(id, []wire.ObjOp{{Kind: wire.ObjExtents, Off: blockBytes - 2, Len: 5}})
	if errno != 0 || err != nil {
		t.Fatal(errno, err)
	}
	want := wire.PutExtents([]wire.Extent{{Off: blockBytes - 2, Len: 2}, {Off: blockBytes, Len: 3}})
	if !slices.Equal(res[0].Data, want) || res[0].Size != 2*blockBytes {
		t.Errorf("extents %x of %d bytes, want %x", res[0].Data, res[0].Size, want)
	}
}
