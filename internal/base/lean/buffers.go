package lean

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// CollectBuffersEarly keeps a heap that is mostly data buffers from doubling between collections. The
// collector does not read such memory, so it costs little to run more often.
func CollectBuffersEarly() {
	if os.Getenv("GOGC") == "" && os.Getenv("GOMEMLIMIT") == "" {
		adaptGrowth(100)
	}
}

// adaptGrowth runs again after the next collection.
func adaptGrowth(present int) {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(heap)
	percent := growthPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64())
	if percent != present {
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new([32]byte), adaptGrowth, percent) // a smaller object could share its memory
}

// growthPercent leaves room for garbage in proportion to the collector's work. It changes in steps,
// because each change stops the world.
func growthPercent(liveBytes, scannedBytes uint64) int {
	const step, leastRoom = 25, 64 << 20
	percent := min(100*max(2*scannedBytes, leastRoom)/max(liveBytes, 1), 100)
	return int(max(percent/step, 1) * step)
}
