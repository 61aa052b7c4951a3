package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// search is one entry of the soak.
type search struct {
	name string
	jobs []job
}

// searches returns a round of the soak, with the most productive entries first.
func (c *catalog) searches() []search {
	var inModes []job
	for _, mode := range modes {
		inModes = append(inModes, c.suites[mode]...)
	}
	return []search{
		{"churn", target.jobs("churn")},
		{"faults", target.jobs("faults", "fault-bugs", "fault-damage", "old-cluster")},
		{"seeds", without(c.seeded, c.flaky)},
		{"flaky", c.flaky},
		{"modes", inModes},
		{"race", without(c.suites[race], c.gateRace)},
		{"fuzz", c.suites[fuzz]},
		{"long", c.suites[longForm]},
		{"scale", target.jobs("scale-short")},
		{"kernels", target.jobs("kernel-test-short")},
		{"kube", target.jobs("kube-test")},
		{"gateways", target.jobs("gateway-test", "s3-test-long")},
		{"packages", target.jobs("package-test")},
		{"pytorch", target.jobs("python-test")},
	}
}

// chooseSearches keeps those that only names, and begins with start. Both may be empty.
func chooseSearches(all []search, only, start string) ([]search, error) {
	var known []string
	for _, s := range all {
		known = append(known, s.name)
	}
	wanted := strings.Fields(strings.ReplaceAll(only, ",", " "))
	start = cmp.Or(start, known[0])
	for _, name := range append([]string{start}, wanted...) {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("the soak has no entry %q; it has %s", name, strings.Join(known, ", "))
		}
	}
	first := slices.Index(known, start)
	unwanted := func(s search) bool { return len(wanted) > 0 && !slices.Contains(wanted, s.name) }
	return slices.DeleteFunc(slices.Concat(all[first:], all[:first]), unwanted), nil
}

func jobsOf(searches []search) (jobs []job) {
	for _, s := range searches {
		jobs = append(jobs, s.jobs...)
	}
	return jobs
}

// soak runs one round, or as many as begin within the given time. Each has a new seed, but the first
// keeps one that was asked for.
func (r runner) soak(searches []search, lasts time.Duration) (results []result) {
	if lasts > 0 {
		end := time.Now().Add(lasts)
		r.over = func() bool { return time.Now().After(end) }
	}
	for {
		r.commands.seed = cmp.Or(r.commands.seed, 1+rand.Uint64N(1e9))
		r.print(fmt.Sprintf("# a round of the soak with SEED=%d\n", r.commands.seed))
		done, left := r.run(jobsOf(searches))
		results = append(results, done...)
		if len(left) > 0 {
			next := slices.IndexFunc(searches, func(s search) bool { return slices.Contains(s.jobs, left[0]) })
			r.print(fmt.Sprintf("# the time is over, with %d jobs of this round left; go on with: make soak START=%s\n",
				len(left), searches[next].name))
		}
		if len(left) > 0 || lasts == 0 {
			return results
		}
		r.commands.seed = 0
	}
}
