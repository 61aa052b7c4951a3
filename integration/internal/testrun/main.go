// Command testrun runs tests, each in its own processes, several at a time.
// It is started in the root of the repository, after make has built the binaries.
//
// Cluster tests spend much of their time waiting for leases and elections, so they should overlap.
// In one process they would share the umask and the working directory, and one test's fork would
// briefly keep another test's locked files open.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"
)

const suiteNames = "unit, race, fuzz, mount, real, moved, coded, snapped and raced"

const usage = `usage: testrun [flags] WHAT...

  quick     the tests of make test
  rest      the other tests of the gate
  soak      the search for new faults
  SUITE...  some of ` + suiteNames + `

`

type options struct {
	run         string
	only, start string
	jobs        uint
	minutes     uint
	stress      uint
	seed        uint64
	list        bool
	verbose     bool
}

func main() {
	superviseIfAsked()
	var o options
	flag.StringVar(&o.run, "run", "", "only jobs whose name matches: TESTS, TESTS/SUBTESTS, PACKAGES or 'PACKAGES TESTS'")
	flag.StringVar(&o.only, "only", "", "only these entries of the soak")
	flag.StringVar(&o.start, "start", "", "the entry with which the soak begins")
	flag.UintVar(&o.minutes, "minutes", 0, "the soak starts jobs for so long (default: for one round)")
	flag.UintVar(&o.jobs, "jobs", 0, "jobs that run at the same time (default: as many as keep the cores busy)")
	flag.UintVar(&o.stress, "stress", 0, "run each job so many times, beside a load")
	flag.Uint64Var(&o.seed, "seed", 0, "first seed of the random tests (default: fixed seeds, but new ones in the soak)")
	flag.BoolVar(&o.list, "list", false, "print the jobs instead of running them")
	flag.BoolVar(&o.verbose, "v", false, "show the output of passing tests too")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
		os.Exit(2)
	}
	if err := o.main(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

func (o options) main(what []string) error {
	s, err := o.selectJobs(what)
	switch {
	case err != nil:
		return err
	case len(s.jobs) == 0:
		return fmt.Errorf("no test of %v matches %q", what, o.run)
	case o.list:
		for _, j := range s.jobs {
			fmt.Println(j)
		}
		return nil
	case slices.ContainsFunc(s.jobs, func(j job) bool { return j.suite.cluster() }):
		if err := tryMount(); err != nil {
			return fmt.Errorf("the tests cannot mount: %w", err)
		}
	}
	return o.execute(s)
}

func (o options) execute(s selection) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	r := runner{
		commands: commands{root: root, seed: o.seed, within: s.within},
		capacity: newCapacity(int(o.jobs), runtime.NumCPU()),
		out:      os.Stdout,
		verbose:  o.verbose,
		sample:   2 * time.Second,
	}
	if os.Getenv("CI") == "true" {
		r.skips = s.skips
	}
	var results []result
	switch {
	case s.searches != nil:
		results = r.soak(s.searches, time.Duration(o.minutes)*time.Minute)
	case o.stress > 0:
		results, err = r.stress(s.jobs, int(o.stress))
	default:
		results, _ = r.run(s.jobs)
	}
	if r.summarize(results) > 0 {
		return errors.New("tests failed")
	}
	return err
}
