package erasure

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
	"github.com/capstan-fs/capstan/bench/internal/slowdisk"
)

// Small writes go to several files in turn, so that they reach all OSDs and share no fsync.
const (
	hotCount   = 16
	hotMiB     = 4
	blockBytes = 4096
)

// moment is the disks' counters at some time.
type moment struct {
	slowdisk.Counters
	at time.Time
}

func (b *bench) now() moment { return moment{b.disks.Counters(), time.Now()} }

// busyPercent is the mean over the disks whose OSDs run.
func (b *bench) busyPercent(from, to moment) float64 {
	return 100 * float64(to.Busy-from.Busy) / float64(to.at.Sub(from.at)) / float64(osds-b.killed)
}

// sample is one synced write.
type sample struct {
	began moment
	took  time.Duration
}

func millis(samples []sample) (ms []float64) {
	for _, s := range samples {
		ms = append(ms, s.took.Seconds()*1e3)
	}
	return ms
}

// withWriter gives f a function that overwrites a random block of file i, and syncs it.
func (b *bench) withWriter(f func(write func(i int) sample)) {
	b.cold(func(dir string) {
		var files [hotCount]*os.File
		write := func(i int) sample {
			file, began := files[i%hotCount], b.now()
			rig.Get(file.WriteAt(b.content[:blockBytes], rand.Int64N(hotMiB*mib/blockBytes)*blockBytes))
			rig.Must(file.Sync())
			return sample{began, time.Since(began.at)}
		}
		for i := range files {
			files[i] = rig.Get(os.OpenFile(fmt.Sprint(dir+hotFiles, i), os.O_WRONLY, 0))
			rig.Defer(files[i].Close)
			write(i) // connects to the OSD
		}
		f(write)
	})
}

func (b *bench) fsync(row string) {
	b.withWriter(func(write func(int) sample) {
		samples := make([]sample, b.writes)
		for i := range samples {
			samples[i] = write(i)
		}
		b.report(row+", median ms", fmt.Sprintf("%.2f", rig.Median(millis(samples))))
	})
}

// atRate starts writes on a schedule. A single writer that waited for each would count a stall only
// once, however long it lasted.
func (b *bench) atRate(write func(int) sample) []sample {
	samples, began := make([]sample, int(b.span.Seconds()*float64(b.rate))), time.Now()
	var all sync.WaitGroup
	for i := range samples {
		due := (float64(i) + rand.Float64()) / float64(b.rate) // out of step with the OSDs' ticks
		time.Sleep(time.Duration(due*float64(time.Second)) - time.Since(began))
		all.Go(func() { samples[i] = write(i) })
	}
	all.Wait()
	return samples
}

// disturb measures the clients' latency before and during background work.
func (b *bench) disturb(work string, start func()) {
	b.withWriter(func(write func(int) sample) {
		b.report("p99 before "+work+", ms", b.summary(b.atRate(write)))
		start()
		b.report("p99 during "+work+", ms", b.summary(duringBulkReads(b.atRate(write))))
	})
}

// duringBulkReads drops the samples from before background work began and after it ended. Only that
// work makes bulk reads. Polling the cluster instead would itself delay the clients.
func duringBulkReads(samples []sample) []sample {
	first, last := samples[0].began.BulkReads, samples[len(samples)-1].began.BulkReads
	return slices.DeleteFunc(samples, func(s sample) bool { return s.began.BulkReads == first || s.began.BulkReads == last })
}

func (b *bench) summary(samples []sample) string {
	if len(samples) < 100 {
		return fmt.Sprintf("only %d writes: raise -span or -mib", len(samples))
	}
	ms := millis(samples)
	return fmt.Sprintf("%.1f (median %.1f of %d, %.0f %% busy)", rig.Percentile99(ms), rig.Median(ms), len(ms),
		b.busyPercent(samples[0].began, samples[len(samples)-1].began))
}
