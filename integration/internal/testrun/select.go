package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

// selection is what the command line asks for.
type selection struct {
	table     testplan.Table
	plan      testplan.Plan
	seed      uint64
	subtests  string
	wholeRows bool // the rows run as the table means them, so their times are worth keeping
}

func (o options) selectRows(what []string) (selection, error) {
	table, err := readTable(testplan.Path)
	if err != nil {
		return selection{}, err
	}
	s := selection{table: table, seed: o.seed}
	tests := o.run
	if testplan.Suite(what[0]).Cluster() && o.run != "" {
		tests, s.subtests, _ = strings.Cut(o.run, "/")
		s.plan.Required, err = clusterRows(table, what, tests)
	} else {
		err = s.fromTable(what)
	}
	if err != nil {
		return selection{}, err
	}
	matcher, err := regexp.Compile(tests)
	if err != nil {
		return selection{}, fmt.Errorf("-run: %w", err)
	}
	matches := func(r testplan.Row) bool { return matcher.MatchString(r.Name) }
	s.plan.Required = s.plan.Required.Where(matches)
	s.plan.Optional = s.plan.Optional.Where(matches)
	s.wholeRows = s.subtests == "" && os.Getenv(nestedEnv) == ""
	return s, nil
}

// fromTable selects rows of the table. Tests that it lacks so far are among them.
func (s *selection) fromTable(what []string) error {
	source, err := testplan.Discover(os.DirFS("."))
	if err != nil {
		return err
	}
	s.table, _, _ = s.table.Merge(source)
	switch what[0] {
	case "quick":
		s.plan.Required = s.table.Where(func(r testplan.Row) bool { return r.Tier == testplan.Quick })
		return nil
	case "all", "ci":
		return s.forTree(source, what[0] == "all")
	}
	suites, err := parseSuites(what)
	s.plan.Required = s.table.Where(func(r testplan.Row) bool { return slices.Contains(suites, r.Suite) })
	return err
}

func (s *selection) forTree(source testplan.Source, everything bool) error {
	tree, err := treeHash()
	if err != nil {
		return err
	}
	s.seed = cmp.Or(s.seed, tree.Seed())
	if everything {
		s.plan.Required = s.table
		fmt.Printf("# tree %.12s: seed %d\n", tree, s.seed)
		return nil
	}
	base, changed, err := changedFiles()
	if err != nil {
		return err
	}
	s.plan = s.table.Plan(tree, source, changed, testplan.Budget)
	fmt.Printf("# tree %.12s: seed %d, mode %s; %d files changed since %.12s\n",
		tree, s.seed, tree.Mode(), len(changed), base)
	fmt.Printf("# %d required rows for about %v, %d rotating rows for about %v\n",
		len(s.plan.Required), testplan.Cost(s.plan.Required).Round(time.Second),
		len(s.plan.Optional), testplan.Cost(s.plan.Optional).Round(time.Second))
	return nil
}

// clusterRows lets any test run in any cluster suite, whether or not the table has such a row.
// It asks the test binary, which is much quicker than reading the source in an emulated guest.
func clusterRows(table testplan.Table, what []string, tests string) (testplan.Table, error) {
	suites, err := parseSuites(what)
	if err != nil {
		return nil, err
	}
	out, err := exec.Command(filepath.Join(".", clusterBinary), "-test.list", "(?:"+tests+")").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list tests: %w\n%s", err, out)
	}
	var rows testplan.Table
	for _, suite := range suites {
		if !suite.Cluster() {
			return nil, fmt.Errorf("-run cannot select in the suites %s and %s at once", what[0], suite)
		}
		for _, name := range strings.Fields(string(out)) {
			if strings.HasPrefix(name, "Test") {
				rows = append(rows, testplan.NewRow(testplan.Key{Suite: suite, Name: name}))
			}
		}
	}
	return rows.WithTimes(table), nil
}

func parseSuites(names []string) (suites []testplan.Suite, err error) {
	for _, name := range names {
		if !slices.Contains(testplan.Suites, testplan.Suite(name)) {
			return nil, fmt.Errorf("%q is not one of the suites %v", name, testplan.Suites)
		}
		suites = append(suites, testplan.Suite(name))
	}
	return suites, nil
}
