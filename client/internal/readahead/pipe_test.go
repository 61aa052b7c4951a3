package readahead

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

// readThroughLink lets streams read 1 GiB in turn, in virtual time, through a link of one byte a
// nanosecond. It returns the share of that rate that they reach after the first quarter, and the most
// memory in use.
func readThroughLink(streams int, delay time.Duration, spare int64) (share float64, peak int64) {
	const total, step = 1 << 30, 512 << 10
	type arrival struct {
		at int64
		ch *Chunk
	}
	var queue []arrival
	now, linkFree, data := int64(time.Hour), int64(0), make([]byte, maxChunk)
	c, files, states := &Cache{Now: func() int64 { return now }, Spare: spare}, make([]*File, streams), make([]Stream, streams)
	var began, fetched int64
	for i := range total / step {
		if i == total/step/4 {
			began, fetched = now, 0
		}
		p := c.Plan(&files[i%streams], &states[i%streams], &Read{Range: extent.At(uint64(i/streams*step), step), Size: total / uint64(streams),
			Layout: wire.PlainLayout(1, 4<<20), Buffered: func(extent.Range) bool { return false }, Limit: MaxBytes, Now: now})
		for _, ch := range p.Fetches {
			linkFree = max(linkFree, now) + int64(ch.Len())
			queue = append(queue, arrival{linkFree + int64(delay), ch})
		}
		for slices.ContainsFunc(p.Chunks, func(ch *Chunk) bool { return ch.data == nil }) {
			now, fetched = queue[0].at, fetched+int64(queue[0].ch.Len())
			queue[0].ch.Fetched(0, []wire.ObjResult{{Data: data[:queue[0].ch.Len()]}}, nil)
			queue = queue[1:]
		}
		peak = max(peak, c.memory.Load())
		p.Release()
	}
	return float64(fetched) / float64(now-began), peak
}

func TestReadAheadFillsALongLinkWithinItsMemory(t *testing.T) {
	for _, tc := range []struct {
		streams     int
		delay       time.Duration
		spare       int64
		least, most float64
		memory      int64
	}{
		{1, 20 * time.Millisecond, 0, 0.3, 0.5, MaxBytes},
		{1, 20 * time.Millisecond, 1 << 30, 0.8, 1.01, 256 << 20},
		{32, 20 * time.Millisecond, 1 << 30, 0.8, 1.01, 256 << 20},
		{1, 100 * time.Millisecond, 64 << 20, 0.2, 0.5, MaxBytes + 64<<20},
		{1, 100 * time.Microsecond, 1 << 30, 0.95, 1.01, MaxBytes},
	} {
		if share, peak := readThroughLink(tc.streams, tc.delay, tc.spare); share < tc.least || share > tc.most || peak > tc.memory {
			t.Errorf("%+v: %.2f of the link's rate, with %d MiB", tc, share, peak>>20)
		}
	}
}
