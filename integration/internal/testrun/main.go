// Command testrun runs each test of a test binary in its own process, several at a time.
//
// Cluster tests spend much of their time waiting for leases and elections, so they should overlap.
// In one process they would share the umask and the working directory, and one test's fork would
// briefly keep another test's locked files open.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

type config struct {
	binary, dir  string
	run, skip    string
	first, alone *regexp.Regexp
	jobs         int
	rerun        bool
	verbose      bool
}

// live reports whether output is shown as it comes, rather than when its test ends.
func (c config) live() bool { return c.verbose && c.jobs == 1 }

func main() {
	none := regexp.MustCompile("^$")
	c := config{first: new(regexp.Regexp), alone: new(regexp.Regexp)}
	flag.StringVar(&c.dir, "dir", ".", "working directory of the tests")
	flag.StringVar(&c.run, "run", "", "run only these tests, as TESTS or TESTS/SUBTESTS")
	flag.StringVar(&c.skip, "skip", "", "leave out these top-level tests")
	flag.TextVar(c.first, "first", none, "start these tests first, because they take long")
	flag.TextVar(c.alone, "alone", none, "run these tests with no other beside them")
	flag.IntVar(&c.jobs, "jobs", 4, "tests that run at the same time")
	flag.BoolVar(&c.rerun, "rerun-timeouts", false, "repeat a test once, alone, if it timed out")
	flag.BoolVar(&c.verbose, "v", false, "show the output of passing tests too")
	flag.Parse()
	if flag.NArg() != 1 || c.jobs < 1 {
		fmt.Fprintln(os.Stderr, "usage: testrun [flags] /PATH/TO/TEST-BINARY")
		flag.PrintDefaults()
		os.Exit(2)
	}
	c.binary = flag.Arg(0)
	if err := c.runAll(os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

// list returns the selected top-level tests.
func (c config) list() ([]string, error) {
	top, _, _ := strings.Cut(c.run, "/")
	skip, err := regexp.Compile(c.skip)
	if err != nil {
		return nil, fmt.Errorf("-skip: %w", err)
	}
	out, err := exec.Command(c.binary, "-test.list", "(?:"+top+")").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list tests: %w\n%s", err, out)
	}
	names := slices.DeleteFunc(strings.Fields(string(out)), func(name string) bool {
		return strings.HasPrefix(name, "Benchmark") || c.skip != "" && skip.MatchString(name)
	})
	if len(names) == 0 {
		return nil, fmt.Errorf("no test matches %q", c.run)
	}
	return names, nil
}

func (c config) runAll(w io.Writer) error {
	start := time.Now()
	names, err := c.list()
	if err != nil {
		return err
	}
	var first, rest, alone []string
	for _, name := range names {
		switch {
		case c.alone.MatchString(name):
			alone = append(alone, name)
		case c.first.MatchString(name):
			first = append(first, name)
		default:
			rest = append(rest, name)
		}
	}
	out := log.New(w, "", 0)
	results := slices.Concat(c.runEach(out, append(first, rest...), c.jobs), c.runEach(out, alone, 1))

	var notes, failed []string
	for _, r := range results {
		if c.rerun && r.onlyTimedOut() {
			notes = append(notes, "repeated after a time-out: "+r.name)
			r = c.runEach(out, []string{r.name}, 1)[0]
		}
		if r.err != nil {
			failed = append(failed, r.name)
		}
		notes = append(notes, r.skips()...)
	}
	for _, note := range notes {
		out.Print(note)
	}
	out.Printf("%d tests, %d failed, in %v", len(results), len(failed), time.Since(start).Round(time.Second))
	if len(failed) > 0 {
		return errors.New("failed: " + strings.Join(failed, " "))
	}
	return nil
}

func (c config) runEach(out *log.Logger, names []string, jobs int) []result {
	results := make([]result, len(names))
	slots := make(chan struct{}, jobs)
	var wg sync.WaitGroup
	for i, name := range names {
		slots <- struct{}{}
		wg.Go(func() {
			results[i] = c.runOne(name)
			report := results[i].summary()
			if !c.live() && results[i].err != nil {
				report = results[i].firstMessages() + report
			}
			if !c.live() && (c.verbose || results[i].err != nil) {
				report = results[i].output + report
			}
			out.Print(report)
			<-slots
		})
	}
	wg.Wait()
	return results
}
