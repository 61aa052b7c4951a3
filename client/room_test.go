package client

import (
	"math/rand/v2"
	"runtime"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// bufferingClient has one file and no cluster: its flights stay in the outbox.
func bufferingClient(now *int64) (*Client, *Inode) {
	c := &Client{now: func() int64 { return *now }, wb: writeback{bufs: map[*Inode]struct{}{}}}
	return c, &Inode{c: c, layout: wire.PlainLayout(0, 4<<20), refs: 1, attr: wire.Attr{Nlink: 1}}
}

func TestAccountingOfAWriteMatchesTheWholeBuffer(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		var x extents
		space, memory, touched := uint64(0), 0, map[uint64]bool{}
		for range 40 {
			off := rng.Uint64N(200) * 512
			end := off + (1+rng.Uint64N(1<<rng.IntN(6)))*512
			space, memory = space-x.around(off, end).space(), memory-x.around(off, end).memory()
			x, _ = x.put(off, make([]byte, end-off), 1)
			space, memory = space+x.around(off, end).space(), memory+x.around(off, end).memory()
			for at := off; at < end; at += 512 {
				touched[at/blockBytes] = true
			}
			if space != uint64(len(touched))*blockBytes || memory != x.memory() {
				t.Fatalf("space %d for %d blocks; memory %d, want %d", space, len(touched), memory, x.memory())
			}
		}
	}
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
		c, in := bufferingClient(new(int64))
		before := heap()
		for i := range w.writes {
			c.hold(in, make([]byte, w.size), i*w.stride)
		}
		if grown := heap() - before; grown > c.wb.memory+1<<20 {
			t.Errorf("%s: the heap grew by %d bytes, %d are counted", name, grown, c.wb.memory)
		}
		if c.dropBuffer(in); c.wb.memory != 0 {
			t.Errorf("%s: %d bytes are counted for no buffer", name, c.wb.memory)
		}
	}
}

func TestScatteredWritesAreSentBeforeTheyNeedManyFlights(t *testing.T) {
	c, in := bufferingClient(new(int64))
	for i := range uint64(scatteredExtents) {
		if len(c.wb.outbox) > 0 {
			t.Fatalf("write-back began after %d writes", i)
		}
		c.hold(in, make([]byte, blockBytes), 2*i*blockBytes)
	}
	if len(c.wb.outbox) != 1 {
		t.Errorf("%d flights, want 1", len(c.wb.outbox))
	}
}

func TestRefusedFlightIsKeptUntilItBlocksSomebody(t *testing.T) {
	now := int64(1)
	c, in := bufferingClient(&now)
	c.hold(in, []byte("data"), 0)
	in.buf.granter = struct{ unmetered }{} // counts as one that has granted the space
	c.flushData(in)
	refuse := func() {
		fl := c.wb.outbox[0]
		c.wb.outbox = nil
		c.landed(fl, syscall.ENOSPC)
		now += 2 * int64(refusalPatience)
		c.tickData(now)
	}
	for range 5 {
		if refuse(); c.wb.held != 4 || len(c.wb.outbox) != 1 {
			t.Fatal("the data was dropped")
		}
	}
	for range 2 {
		in.changed.wait()
		refuse()
	}
	if in.errWhat != syscall.ENOSPC || c.wb.memory != 0 {
		t.Errorf("error %v, %d bytes still counted", in.errWhat, c.wb.memory)
	}
}
