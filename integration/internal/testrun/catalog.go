package main

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// catalog holds the tests of a source tree, and the lists in .ci that choose among them.
type catalog struct {
	suites   map[suite][]job
	seeded   []job // those that CAPSTAN_SEED changes
	quick    []job
	gateRace []job
	flaky    []job
	skips    []string
}

func readCatalog(tree fs.FS) (*catalog, error) {
	c := &catalog{suites: map[suite][]job{}}
	if err := c.discover(tree); err != nil {
		return nil, err
	}
	var problems []error
	list := func(file string, among suite) []string {
		names, err := readList(tree, file)
		problems = append(problems, err)
		for _, j := range without(among.jobs(names...), c.suites[among]) {
			problems = append(problems, fmt.Errorf("%s lists %s, which is not in the suite %s", file, j.name, among))
		}
		return names
	}
	c.quick = mount.jobs(list(".ci/lists/quick.txt", mount)...)
	c.gateRace = race.jobs(list(".ci/lists/race.txt", unit)...)
	c.flaky = mount.jobs(list(".ci/flaky.txt", mount)...)
	for _, mode := range modes {
		c.suites[mode] = mode.jobs(list(".ci/lists/"+string(mode)+".txt", mount)...)
	}
	var err error
	c.skips, err = readList(tree, skipsFile)
	return c, errors.Join(append(problems, err)...)
}

const skipsFile = ".ci/skips.txt"

// readList returns the first word of each line that is no comment.
func readList(tree fs.FS, file string) (names []string, err error) {
	text, err := fs.ReadFile(tree, file)
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) > 0 && words[0][0] != '#' {
			names = append(names, words[0])
		}
	}
	return names, err
}

// gate returns the jobs of make test, and the other jobs of the gate.
//
// Mount tests mostly wait and package tests compute, so they take turns. Packages alone fill the end,
// while the last slow mount tests finish.
func (c *catalog) gate() (quick, rest []job) {
	mounts := without(c.suites[mount], slices.Concat(c.quick, c.flaky))
	packages := slices.Concat(c.gateRace, c.suites[unit])
	for some := range slices.Chunk(mounts, 3) {
		n := min(1, len(packages))
		rest = slices.Concat(rest, some, packages[:n])
		packages = packages[n:]
	}
	return without(c.quick, c.flaky), slices.Concat(target.jobs("s3-test"), rest, packages)
}
