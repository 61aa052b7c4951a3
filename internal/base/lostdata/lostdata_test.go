package lostdata

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

const span = 64

func flags(r Ranges) (lost [span]bool) {
	for _, e := range r {
		for at := e.Off; at < end(e); at++ {
			lost[at] = true
		}
	}
	return lost
}

func TestRangesAgreeWithOneFlagPerByte(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var r Ranges
	var want [span]bool
	for range 5000 {
		off := rng.Uint64N(span)
		n := rng.Uint64N(span - off)
		switch rng.IntN(5) {
		case 0:
			r = r.After(&wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: make([]byte, n)})
			clear(want[off : off+n])
		case 1:
			r = r.After(&wire.ObjOp{Kind: wire.ObjZero, Off: off, Len: n})
			clear(want[off : off+n])
		case 2:
			r = r.After(&wire.ObjOp{Kind: wire.ObjTruncate, Off: off})
			clear(want[off:])
		default:
			r = r.Union([]wire.Extent{{Off: off, Len: n}})
			copy(want[off:], slices.Repeat([]bool{true}, int(n)))
		}
		if flags(r) != want {
			t.Fatalf("got %v, want %v", r, want)
		}
		if stored := Decode(r.Step().Data); !slices.Equal(stored, r) {
			t.Fatalf("%v is read back as %v", r, stored)
		}
		if rest := Holes(r, span); rest.Bytes()+r.Bytes() != span || len(rest.Union(r)) != 1 {
			t.Fatalf("the holes of %v are %v", r, rest)
		}
	}
}

func TestARecordThatMakesNoSenseLosesEveryByte(t *testing.T) {
	if got := Decode([]byte{0xff}).Bytes(); got != wire.MaxObjectBytes {
		t.Errorf("%d bytes count as lost", got)
	}
}

func TestBlocksCoverTheRanges(t *testing.T) {
	got := Ranges{{Off: 1, Len: 1}, {Off: 4095, Len: 2}, {Off: 20000, Len: 1}}.Blocks()
	if want := (Ranges{{Off: 0, Len: 8192}, {Off: 16384, Len: 4096}}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
