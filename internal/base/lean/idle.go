package lean

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	idlePeriod = 5 * time.Second
	idleBytes  = 256 << 10 // a period with fewer allocations is idle
	minGarbage = 2 << 20
)

// ReleaseWhenIdle returns unused memory to the system after each burst of work, until ctx ends. The
// runtime alone would keep it for minutes.
func ReleaseWhenIdle(ctx context.Context) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var b bursts
	for tick := time.Tick(idlePeriod); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		metrics.Read(samples)
		if b.ended(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
			runtime.GC() // a sync.Pool keeps its buffers over one collection
			debug.FreeOSMemory()
		}
	}
}

// bursts has the total of allocated bytes as of the last period and of the last release.
type bursts struct{ previous, released uint64 }

// ended reports whether the process is idle, and has allocated enough to be worth collecting a heap
// of live bytes.
func (b *bursts) ended(allocated, live uint64) bool {
	idle := allocated-b.previous < idleBytes
	b.previous = allocated
	if !idle || allocated-b.released < max(minGarbage, live/4) {
		return false
	}
	b.released = allocated
	return true
}
