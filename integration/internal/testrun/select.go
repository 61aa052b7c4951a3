package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// selection is what the command line asks for.
type selection struct {
	jobs     []job
	within   string   // selects the subtests of a mount test, or the tests of a package
	searches []search // of a soak
	skips    []string // in the gate, the tests that may be skipped
}

func (o options) selectJobs(what []string) (s selection, err error) {
	names := o.run
	switch first := suite(what[0]); {
	case len(what) > 1 && slices.Contains([]string{"quick", "rest", "soak"}, what[0]):
		return s, fmt.Errorf("%s cannot be combined with %s", what[0], what[1])
	case first.cluster() && o.run != "":
		names, s.within, _ = strings.Cut(o.run, "/")
		s.jobs, err = anyClusterTests(what, names)
		return s, err
	case first == unit || first == race:
		names, s.within, _ = strings.Cut(o.run, " ")
	}
	matcher, err := regexp.Compile(names)
	if err != nil {
		return s, fmt.Errorf("-run: %w", err)
	}
	c, err := readCatalog(os.DirFS("."))
	if err != nil {
		return s, err
	}
	unwanted := func(j job) bool { return !matcher.MatchString(j.name) }
	switch what[0] {
	case "quick":
		s.jobs, _ = c.gate()
		s.skips = c.skips
	case "rest":
		_, s.jobs = c.gate()
		s.skips = c.skips
	case "soak":
		s.searches, err = chooseSearches(c.searches(), o.only, o.start)
		for i := range s.searches {
			s.searches[i].jobs = slices.DeleteFunc(s.searches[i].jobs, unwanted)
		}
		s.jobs = jobsOf(s.searches)
	default:
		s.jobs, err = c.inSuites(what)
	}
	s.jobs = slices.DeleteFunc(s.jobs, unwanted)
	return s, err
}

func (c *catalog) inSuites(names []string) (jobs []job, err error) {
	for _, name := range names {
		some, known := c.suites[suite(name)]
		if !known {
			return nil, fmt.Errorf("%q is not one of the suites %s", name, suiteNames)
		}
		jobs = append(jobs, some...)
	}
	return jobs, nil
}

// anyClusterTests lets any test run in any cluster suite, whether or not that lists it. It asks the
// test binary, which is much quicker than reading the source in an emulated guest.
func anyClusterTests(suites []string, pattern string) (jobs []job, err error) {
	out, err := exec.Command(filepath.Join(".", clusterBinary), "-test.list", "(?:"+pattern+")").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list tests: %w\n%s", err, out)
	}
	tests := slices.DeleteFunc(strings.Fields(string(out)), func(name string) bool { return !strings.HasPrefix(name, "Test") })
	for _, name := range suites {
		if !suite(name).cluster() {
			return nil, fmt.Errorf("-run cannot select in the suites %s and %s at once", suites[0], name)
		}
		jobs = append(jobs, suite(name).jobs(tests...)...)
	}
	return jobs, nil
}
