package dataset

import (
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// longRTT is so long that waits, and not processors, decide a run's time.
const longRTT = 20 * time.Millisecond

// row compares the package with another method.
type row struct {
	kind, title string
	other       run
}

var rows = []row{
	{"cpu", "client CPU in µs, 4 KiB cached", run{"threads", smallBytes, true, 0}},
	{"cpu", "client CPU in µs, 4 KiB cold", run{"threads", smallBytes, false, 0}},
	{"cpu", "client CPU in µs, 110 KB cold", run{"threads", largeBytes, false, 0}},
	{"trips", "round trips, 4 KiB cold", run{"threads", smallBytes, false, longRTT}},
	{"trips", "round trips, 8 KiB cold", run{"threads", objectBytes, false, longRTT}},
	{"trips", "round trips, 110 KB cold", run{"threads", largeBytes, false, longRTT}},
	{"rate", "samples a second at 1 ms, 4 KiB cold", run{"plain", smallBytes, false, time.Millisecond}},
	{"rate", "samples a second at 1 ms, 110 KB cold", run{"plain", largeBytes, false, time.Millisecond}},
}

func (r run) withPackage() run {
	r.Method = "package"
	return r
}

// runsOf lists each run once.
func runsOf(selected []row) (runs []run) {
	for _, row := range selected {
		for _, r := range []run{row.other, row.other.withPackage()} {
			if !slices.Contains(runs, r) {
				runs = append(runs, r)
			}
		}
	}
	return runs
}

// figure returns the median of a run's rounds. Its round trips are all of a sample's time divided by
// the delay, which is an upper bound.
func (r row) figure(of run, results []result) float64 {
	var values []float64
	for _, got := range results {
		if got.run == of {
			values = append(values, map[string]float64{
				"cpu":   1e6 * got.CPUSeconds / got.Samples,
				"trips": got.Seconds / got.Samples / longRTT.Seconds(),
				"rate":  got.Samples / got.Seconds,
			}[r.kind])
		}
	}
	return rig.Median(values)
}

func table(selected []row, peers []string, results [][]result) string {
	text := "| measure | file system | package | against | that | ratio |\n|---|---|--:|---|--:|--:|\n"
	for _, r := range selected {
		decimals := 0
		if r.kind == "trips" {
			decimals = 3
		}
		for i, peer := range peers {
			ours, other := r.figure(r.other.withPackage(), results[i]), r.figure(r.other, results[i])
			text += fmt.Sprintf("| %s | %s | %.*f | %s | %.*f | %.2f |\n", r.title, peer, decimals, ours, r.other.Method, decimals, other, ours/other)
		}
	}
	return text
}
