package scale

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/mds"
)

// cost is something that the daemons count, so that it does not depend on the machine's speed.
type cost int

const (
	work cost = iota
	requests
	reads
	writes
	journal
	numCosts
)

// costs describes each cost. Its margin is what one operation may cost on top of its allowed growth:
// a larger run splits directories and misses caches where a small one does not, and timing decides
// whether a lease spares a lookup.
var costs = [numCosts]struct {
	name   string
	margin float64
}{
	work:     {"work", 60},
	requests: {"requests", 2},
	reads:    {"reads", 4},
	writes:   {"writes", 2},
	journal:  {"journal B", 300},
}

// defaultSlack lets a logarithmic cost pass at ten times the size, and fails a linear one.
const defaultSlack = 2

// result is what one kind of operation cost at one size.
type result struct {
	op     string
	linear []cost // may grow in proportion to the size

	// For each operation:
	counted [numCosts]float64
	wall    time.Duration
	cpu     [numRoles]time.Duration

	resident    [numRoles]int64 // bytes of the largest process, afterwards
	longestStep time.Duration
	stepWork    float64 // the most in one step, if this operation raised it
	p99         time.Duration
}

// run is a row at one size.
type run struct {
	size    int
	results []result
}

// judge returns the costs of large that grew faster since base than their operations need.
func judge(base, large run, slack float64) (faults []string) {
	if !slices.EqualFunc(base.results, large.results, func(a, b result) bool { return a.op == b.op }) {
		return []string{fmt.Sprintf("sizes %d and %d measured different operations", base.size, large.size)}
	}
	for i, r := range large.results {
		for c := range numCosts {
			before := base.results[i].counted[c]
			allowed := before * cmp.Or(slack, defaultSlack)
			if slices.Contains(r.linear, c) {
				allowed *= float64(large.size) / float64(base.size)
			}
			if allowed += costs[c].margin; r.counted[c] > allowed {
				faults = append(faults, fmt.Sprintf("%s: %s grew from %.1f at size %d to %.1f at size %d; at most %.1f is allowed",
					r.op, costs[c].name, before, base.size, r.counted[c], large.size, allowed))
			}
		}
		if r.stepWork > mds.MaxStepWork {
			faults = append(faults, fmt.Sprintf("%s: one step did %.0f units of work at size %d; at most %d are allowed",
				r.op, r.stepWork, large.size, mds.MaxStepWork))
		}
	}
	return faults
}

// lower merges two runs of one size. Periodic work, such as storing an expired journal segment, is
// counted for whichever operation runs then. It only adds, so the lower count is the operation's own.
// A step must keep its bound in both runs.
func lower(a, b run) run {
	merged := run{a.size, slices.Clone(a.results)}
	for i, other := range b.results {
		r := &merged.results[i]
		for c := range numCosts {
			r.counted[c] = min(r.counted[c], other.counted[c])
		}
		r.stepWork = max(r.stepWork, other.stepWork)
	}
	return merged
}

func TestOnlyRepeatedGrowthFails(t *testing.T) {
	runOf := func(create, stat, step float64) run {
		return run{1000, []result{
			{op: "create", counted: [numCosts]float64{work: create}},
			{op: "stat", counted: [numCosts]float64{work: stat}, stepWork: step},
		}}
	}
	for name, tc := range map[string]struct {
		first, second run
		faults        int
	}{
		"periodic work in different operations": {runOf(500, 50, 0), runOf(50, 500, 0), 0},
		"growth in both runs":                   {runOf(500, 50, 0), runOf(500, 500, 0), 1},
		"one long step":                         {runOf(50, 50, mds.MaxStepWork+1), runOf(50, 50, 0), 1},
	} {
		if got := judge(runOf(50, 50, 0), lower(tc.first, tc.second), 0); len(got) != tc.faults {
			t.Errorf("%s: got %q, want %d faults", name, got, tc.faults)
		}
	}
}

func TestJudge(t *testing.T) {
	costing := func(c cost, n float64, linear ...cost) result {
		r := result{op: "stat", linear: linear}
		r.counted[c] = n
		return r
	}
	for _, tc := range []struct {
		name        string
		base, large result
		want        string
	}{
		{"constant", costing(work, 50), costing(work, 50), ""},
		{"logarithmic", costing(work, 50), costing(work, 70), ""},
		{"linear", costing(work, 50), costing(work, 500), "work grew"},
		{"linear as needed", costing(work, 50), costing(work, 500, work), ""},
		{"linear in another cost", costing(reads, 50), costing(reads, 500, work), "reads grew"},
		{"quadratic", costing(journal, 500), costing(journal, 50000, journal), "journal B grew"},
		{"one cache miss", costing(reads, 0), costing(reads, 1), ""},
		{"many cache misses", costing(reads, 0), costing(reads, 10), "reads grew"},
		{"slow machine", result{op: "stat"}, result{op: "stat", wall: time.Hour, p99: time.Hour}, ""},
		{"long step", result{op: "stat"}, result{op: "stat", stepWork: mds.MaxStepWork + 1}, "one step"},
		{"other operation", result{op: "stat"}, result{op: "open"}, "different operations"},
	} {
		got := strings.Join(judge(run{100, []result{tc.base}}, run{1000, []result{tc.large}}, 0), "\n")
		if (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
