package writelog

import (
	"maps"
	"math/rand/v2"
	"testing"
)

func TestAPowerLossKeepsFlushedWritesAndMayKeepOthers(t *testing.T) {
	d := &Disks{contents: contents{}}
	first, second := &file{disks: d, disk: 0}, &file{disks: d, disk: 1}
	put := func(f *file, value byte) {
		if _, errno := f.Write(t.Context(), nil, []byte{value}, 0); errno != 0 {
			t.Fatal(errno)
		}
	}
	flush := func(f *file) {
		if errno := f.Fsync(t.Context(), nil, 0); errno != 0 {
			t.Fatal(errno)
		}
	}
	put(second, 1)
	h := d.Record(func() {
		put(second, 2)
		put(first, 3)
		flush(first)
		flush(first) // nothing to flush
		put(first, 4)
		flush(second)
		put(second, 5)
		flush(first)
	})
	if h.String() != "010" || len(h.Span(0)) != 3 || len(h.Span(1)) != 1 {
		t.Fatalf("flushes: %v", h)
	}
	for n, want := range []map[[2]byte]bool{
		{{3, 1}: true, {3, 2}: true, {4, 1}: true, {4, 2}: true},
		{{3, 2}: true, {3, 5}: true, {4, 2}: true, {4, 5}: true},
		{{4, 2}: true, {4, 5}: true},
	} {
		got, chance := map[[2]byte]bool{}, rand.New(rand.NewPCG(1, 2))
		for range 100 {
			d.Rewind(h, n, chance)
			got[[2]byte{d.contents[address{disk: 0}][0], d.contents[address{disk: 1}][0]}] = true
		}
		if !maps.Equal(got, want) {
			t.Errorf("after flush %d the disks have %v, want %v", n, got, want)
		}
	}
}
