// Command testrun runs rows of the test table, each in its own processes, several at a time.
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
	"time"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

const usage = `usage: testrun [flags] WHAT...

  quick     the rows of make test
  ci        the rows that CI runs for this tree
  all       every row
  SUITE...  the rows of these suites: %v
  record    run nothing; update the table from the source and the times of past runs

`

type options struct {
	run      string
	jobs     int
	seed     uint64
	deadline time.Duration
	list     bool
	rerun    bool
	verbose  bool
}

func main() {
	superviseIfAsked()
	var o options
	flag.StringVar(&o.run, "run", "", "only rows whose name matches; in cluster suites, TESTS or TESTS/SUBTESTS")
	flag.IntVar(&o.jobs, "jobs", 0, "rows that run at the same time (default: as many as keep the cores busy)")
	flag.Uint64Var(&o.seed, "seed", 0, "first seed of the random tests (default for ci and all: from the tree's hash)")
	flag.DurationVar(&o.deadline, "deadline", 0, "start no rotating row that would end later than this from now")
	flag.BoolVar(&o.list, "list", false, "print the rows instead of running them")
	flag.BoolVar(&o.rerun, "rerun-timeouts", false, "repeat a test once, alone, if it timed out while it was working")
	flag.BoolVar(&o.verbose, "v", false, "show the output of passing tests too")
	flag.Parse()
	if flag.NArg() == 0 || o.jobs < 0 {
		fmt.Fprintf(os.Stderr, usage, testplan.Suites)
		flag.PrintDefaults()
		os.Exit(2)
	}
	if err := o.main(flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

func (o options) main(what []string) error {
	if what[0] == "record" {
		return record()
	}
	s, err := o.selectRows(what)
	if err != nil {
		return err
	}
	if len(s.plan.Required) == 0 {
		return fmt.Errorf("no test of %v matches %q", what, o.run)
	}
	if o.list {
		fmt.Print(append(s.plan.Required, s.plan.Optional...).Format())
		return nil
	}
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	r := runner{
		commands: commands{root: root, table: s.table, seed: s.seed, subtests: s.subtests},
		capacity: newCapacity(o.jobs, runtime.NumCPU()),
		out:      os.Stdout,
		rerun:    o.rerun,
		verbose:  o.verbose,
		sample:   2 * time.Second,
	}
	if s.wholeRows {
		r.measured = logTime
	}
	if o.deadline != 0 {
		r.deadline = time.Now().Add(o.deadline)
	}
	if failed := r.runAll(s.plan); failed > 0 {
		return errors.New("tests failed")
	}
	return nil
}
