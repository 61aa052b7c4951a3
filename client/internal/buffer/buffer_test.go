package buffer

import (
	"bytes"
	"runtime"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

func newBuffer() (*Buffer, *Budget) {
	var store objio.Store
	store.Use(nil)
	budget := &Budget{}
	return New(budget, store.Granter, 1, wire.PlainLayout(0, 4<<20)), budget
}

func TestCountedMemoryCoversTheHeap(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for name, w := range map[string]struct{ writes, size, stride uint64 }{
		"tiny":        {100_000, 1, 2},
		"scattered":   {10_000, 1, 4 << 20},
		"overlapping": {100, 1 << 20, 1},
	} {
		b, budget := newBuffer()
		before := heap()
		for i := range w.writes {
			b.Put(make([]byte, w.size), i*w.stride, now, func(*Object) {})
		}
		if grown := heap() - before; grown > budget.used.Memory+1<<20 {
			t.Errorf("%s: the heap grew by %d bytes, %d are counted", name, grown, budget.used.Memory)
		}
		b.Drop()
		if budget.used.Memory != 0 {
			t.Errorf("%s: %d bytes are counted for no buffer", name, budget.used.Memory)
		}
	}
}

func TestScatteredWritesAreSentBeforeTheyNeedManyFlights(t *testing.T) {
	b, _ := newBuffer()
	var ripe []uint64
	for i := range uint64(scatteredExtents) {
		b.Put(make([]byte, extent.BlockBytes), 2*i*extent.BlockBytes, now, func(*Object) { ripe = append(ripe, i+1) })
	}
	if !slices.Equal(ripe, []uint64{scatteredExtents}) {
		t.Errorf("write-back began after the writes %v", ripe)
	}
}

// Writers of different files are admitted at the same time, before any of them has copied its data.
func TestReservationsCountAgainstTheLimit(t *testing.T) {
	b, need := &Budget{Max: 1 << 20}, Need{Bytes: 400 << 10, Memory: 400 << 10, Space: 400 << 10}
	first, second, third := b.Reserve(need, 0), b.Reserve(need, 0), b.Reserve(need, 0)
	if !first.Fits || !second.Fits || second.Others != need.Space || third.Fits {
		t.Fatalf("verdicts %+v, %+v, %+v", first, second, third)
	}
	b.Cancel(need)
	if !op.Fired(third.Freed) || !b.Reserve(need, 0).Fits {
		t.Error("a cancelled reservation makes no room")
	}
}

// A read keeps the buffered parts while it waits for the rest, and their flight may land meanwhile.
func TestMemoryThatAReaderHasIsNotReused(t *testing.T) {
	b, _ := newBuffer()
	write := func(fill byte) { b.Put(bytes.Repeat([]byte{fill}, 1<<20), 0, now, func(*Object) {}) }
	write('a')
	parts, _ := b.Parts(extent.At(0, 3))
	for range 10 {
		b.Land(b.Launch(b.Objects[0]))
		write('b')
	}
	if got := string(parts[0].Data); got != "aaa" {
		t.Errorf("the reader sees %q", got)
	}
}
