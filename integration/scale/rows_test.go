package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

// row grows one thing. Its run function builds that thing at size n and calls bench.measure for each
// operation. It must measure the same operations in the same order at every size.
type row struct {
	name  string
	sizes []int    // the first is the one that the others are compared with
	short []int    // for make scale-short; nil omits the row
	args  []string // of capstan dev up
	slack float64  // how much a cost that should be constant may grow; 0 means defaultSlack
	run   func(b *bench, n int)
}

func tenfold(usual int) []int { return []int{usual, 10 * usual} }

// rows returns the table. The rows beyond the cache go up to beyond times its size.
func rows(beyond int) []row {
	pastCache := []int{cachedFiles / 2, min(beyond, 10) * cachedFiles}
	if beyond > 10 {
		pastCache = append(pastCache, beyond*cachedFiles)
	}
	return []row{
		{name: "entries", sizes: tenfold(5000), short: tenfold(150), run: entries},
		{name: "depth", sizes: tenfold(500), short: tenfold(50), args: rareRstats, run: depth},
		{name: "name-length", sizes: tenfold(25), short: tenfold(25), run: nameLength},
		{name: "links-to-one-file", sizes: tenfold(1000), short: tenfold(100), run: linksToOneFile},
		{name: "linked-files", sizes: tenfold(2000), short: tenfold(100), run: linkedFiles},
		{name: "xattrs", sizes: tenfold(300), short: tenfold(100), run: xattrs},
		{name: "open-files", sizes: tenfold(800), short: tenfold(100), run: openFiles},
		{name: "locks-on-one-file", sizes: tenfold(1000), short: tenfold(100), run: locksOnOneFile},
		{name: "locked-files", sizes: tenfold(1000), short: tenfold(100), run: lockedFiles},
		{name: "caps", sizes: tenfold(5000), short: tenfold(300), run: caps},
		{name: "clients", sizes: tenfold(4), short: []int{2, 10}, run: clients},
		{name: "extents", sizes: tenfold(2000), short: tenfold(200), run: extents},
		{name: "objects", sizes: tenfold(200), short: tenfold(20), run: objects},
		{name: "beyond-cache-one-dir", sizes: pastCache, args: smallCache, slack: 3, run: beyondCache(0)},
		{name: "beyond-cache-many-dirs", sizes: pastCache, args: smallCache, slack: 3, run: beyondCache(1000)},
	}
}

func TestScale(t *testing.T) {
	onRequest(t)
	// Rows that run at once need separate processes: a command that one starts would inherit the
	// open files of the others until its exec.
	part, parts := number(t, "PART", 1), number(t, "PARTS", 1)
	if part == parts {
		t.Run("limits", refusals)
		if !testing.Short() {
			t.Run("flood", flood)
			t.Run("snapshots", manySnapshots)
			t.Run("search", search)
			t.Run("sessions", sessions)
		}
	}
	for i, r := range rows(number(t, "BEYOND", 10)) {
		if testing.Short() {
			r.sizes = r.short
		}
		if r.sizes != nil && i%parts == part-1 {
			t.Run(r.name, r.test)
		}
	}
}

func (r row) test(t *testing.T) {
	// A millisecond for each item is ample, and matters only far beyond the cache.
	limit := 10*time.Minute + time.Duration(r.sizes[len(r.sizes)-1])*time.Millisecond
	s := newSite(t, harness.Args(r.args...), harness.Limit(limit))
	var runs []run
	defer func() { // also after a failed call, for the sizes that were finished
		must(t, printRuns(r.name, runs))
	}()
	measure := func(dir string, n int) run {
		b := s.newBench(fmt.Sprint(dir, n))
		r.run(b, n)
		b.unmountAll()
		return run{n, b.results}
	}
	for _, n := range r.sizes {
		runs = append(runs, measure("size", n))
	}
	for _, later := range runs[1:] {
		faults := judge(runs[0], later, r.slack)
		if len(faults) > 0 {
			t.Logf("measuring size %d again, because of %q", later.size, faults)
			later = lower(later, measure("again", later.size))
			faults = judge(runs[0], later, r.slack)
		}
		if len(faults) > 0 { // the small run may have been lucky, for example with an early delegation
			faults = judge(measure(fmt.Sprint("for", later.size, "-"), runs[0].size), later, r.slack)
		}
		for _, fault := range faults {
			t.Error(fault)
		}
	}
}
