package erasure

import (
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// pairedFsync starts a second cluster without compression, and writes to the two in turn. The time of an
// fsync drifts by more than compression changes it, so columns that run one after the other cannot show
// the difference.
func (b *compressionBench) pairedFsync(w rig.Workspace, peer string) {
	plain := &compressionBench{bench: b.bench, text: b.text}
	plain.start(w, peer)
	plain.convert()
	pair := [2]*compressionBench{b, plain}
	for _, side := range pair {
		side.storeHotFiles()
		side.sys.settle()
	}
	time.Sleep(5 * time.Second) // until the OSDs have given back the processors that they took for that

	var samples [2][]sample
	var cpu [2]time.Duration
	b.withWriter(func(first func(int) sample) {
		plain.withWriter(func(second func(int) sample) {
			cpu = [2]time.Duration{-b.osdCPU(), -plain.osdCPU()}
			for i := range b.writes {
				samples[0] = append(samples[0], first(i))
				samples[1] = append(samples[1], second(i))
			}
			cpu[0] += b.osdCPU()
			cpu[1] += plain.osdCPU()
		})
	})
	b.report("4 KiB write and fsync, times that without compression: median, OSDs' CPU",
		fmt.Sprintf("%.2f, %.2f", rig.Median(millis(samples[0]))/rig.Median(millis(samples[1])), float64(cpu[0])/float64(cpu[1])))
}
