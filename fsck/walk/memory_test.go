package walk

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/wire"
)

// heapInUse takes the least of several samples. Each sample includes the garbage that other goroutines have made since
// its collection began.
func heapInUse() int64 {
	const samples = 4
	least := int64(math.MaxInt64)
	for range samples {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		least = min(least, int64(m.HeapAlloc))
	}
	return least
}

func checkClean(tb testing.TB, s *synthetic, limit int64, prog Progress) *Report {
	p := syntheticParams
	p.MemoryBytes = limit
	rep, err := Check(tb.Context(), s, p, prog)
	if err != nil {
		tb.Fatal(err)
	}
	if len(rep.Findings) > 0 {
		tb.Fatalf("%d findings, such as %s", len(rep.Findings), rep.Findings[0].Text())
	}
	const system = 2 * wire.SystemShards
	files := s.dirs * filesPerDir
	want := fsck.Sum{Dirs: s.dirs + system + 1, Inodes: files + s.dirs + system, Files: files, DataObjects: files}
	want.Names = want.Inodes + 2*((s.dirs+9)/10)
	if rep.Sum != want {
		tb.Fatalf("looked at %+v, want %+v", rep.Sum, want)
	}
	return rep
}

// Directories, hard links and journaled names take no memory either.
func TestMemoryStaysWithinTheLimit(t *testing.T) {
	const limit = 8 << 20
	for _, dirs := range []int{2000, 8000} {
		s := newSynthetic(t, dirs)
		var steps []string
		before, peak, sampled := heapInUse(), int64(0), 0
		checkClean(t, s, limit, func(what string, done, total int) {
			if !slices.Contains(steps, what) {
				steps, sampled = append(steps, what), -1
			}
			if eighth := 8 * done / total; eighth != sampled {
				peak, sampled = max(peak, heapInUse()-before), eighth
			}
		})
		t.Logf("%d directories: %d KiB", dirs, peak>>10)
		if peak > limit/2 {
			t.Errorf("the check of %d directories held %d bytes", dirs, peak)
		}
		want := []string{"applying journals", "listing metadata", "reading directories", "listing data", "checking directories", "checking inodes"}
		if !slices.Equal(steps, want) {
			t.Errorf("progress was reported for %q", steps)
		}
	}
}

func TestDamageCountsAgainstTheLimit(t *testing.T) {
	s, p := newSynthetic(t, 1000), syntheticParams
	s.keep = func(wire.Ino) bool { return false }
	p.MemoryBytes = 16 << 20
	if _, err := Check(t.Context(), s, p, nil); !errors.Is(err, fsck.ErrMemory) {
		t.Errorf("got %v", err)
	}
	p.MemoryBytes = 40 << 20
	before := heapInUse()
	m, found, _, err := judge(t.Context(), source{o: s, p: p}, new(int))
	if held := heapInUse() - before; err != nil || len(found) < 9000 || held > p.MemoryBytes/2 {
		t.Errorf("%d findings in %d bytes: %v", len(found), held, err)
	}
	runtime.KeepAlive(m)
}

// Run one size at a time, since the peak is that of the process.
func BenchmarkCheck(b *testing.B) {
	const limit = 128 << 20
	for _, dirs := range []int{100_000, 300_000} {
		b.Run(fmt.Sprint("files=", dirs*filesPerDir), func(b *testing.B) {
			defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit - 24<<20)) // as the verb does
			s := newSynthetic(b, dirs)
			var rep *Report
			for b.Loop() {
				rep = checkClean(b, s, limit, nil)
			}
			var usage syscall.Rusage
			if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
				b.Fatal(err)
			}
			files := float64(dirs * filesPerDir)
			b.ReportMetric(float64(usage.Maxrss)/1024, "peak-MiB")
			b.ReportMetric(float64(rep.TempBytes)/files, "temp-B/file")
			b.ReportMetric(float64(usage.Utime.Nano()+usage.Stime.Nano())/1e3/files, "CPU-µs/file")
		})
	}
}

func TestPagesOfLargeRecordsHaveFewerKeys(t *testing.T) {
	for size, want := range map[int]uint32{100: pageKeys, 4 << 10: 127, 1 << 20: 1} {
		if got := keysAfter(slices.Repeat([]wire.KV{{Key: "k", Val: make([]byte, size)}}, 8)); got != want {
			t.Errorf("%d keys follow records of %d bytes, want %d", got, size, want)
		}
	}
}
