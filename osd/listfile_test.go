package osd

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

func TestListingPagesThroughOneFile(t *testing.T) {
	w := newTrio(t)
	name := func(ino wire.Ino, index uint64) string { return wire.DataObject(testPG.Pool, ino, index).Name }
	for _, ino := range []wire.Ino{0x1, 0x10, 0x11, 0x100} {
		for _, index := range []uint64{0, 3, 4, 900, 901, 70000, 80000} {
			w.put(name(ino, index), "x")
		}
	}
	w.put(name(0x10, 5)+".dir", "x")
	w.stuck[1] = true // this removal does not commit
	w.send(testPG, 1, name(0x10, 901), wire.ObjOp{Kind: wire.ObjRemove})

	var got []uint64
	for from, to := uint64(3), uint64(80000); from < to; {
		r := w.op(name(0x10, from), wire.ListObjects(from, to, 2)...)
		l, err := wire.DecodeListing(r.Msg.Ops, from, to)
		if err != nil || len(l.Objects) > 2 {
			t.Fatalf("from %d: %+v, %v", from, l, err)
		}
		for _, o := range l.Objects {
			got = append(got, o.Index)
		}
		from = l.Next
	}
	if want := []uint64{3, 4, 900, 901, 70000}; !slices.Equal(got, want) {
		t.Errorf("listed %v, want %v", got, want)
	}
	if r := w.op("journal", wire.ListObjects(0, 9, 1)...); r.Msg.Errno != object.EINVAL {
		t.Errorf("listing from an object of no file: errno %d", r.Msg.Errno)
	}
}
