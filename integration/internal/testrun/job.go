package main

import (
	"slices"
	"strings"
)

// suite says how a job runs.
type suite string

const (
	unit   suite = "unit" // go test of a package
	race   suite = "race" // the same with the race detector
	fuzz   suite = "fuzz" // one fuzz target
	target suite = "make" // a make target with a harness of its own

	mount    suite = "mount" // a test of package integration
	longForm suite = "real"  // the long form of such a test

	moved   suite = "moved"   // such a test while three ranks move its directories
	coded   suite = "coded"   // on an erasure-coded pool, with a disk cache
	snapped suite = "snapped" // with a snapshot every few seconds
	raced   suite = "raced"   // with the race detector in mounts and daemons
)

var modes = []suite{moved, coded, snapped, raced}

// cluster reports whether the jobs of the suite are tests of package integration.
func (s suite) cluster() bool { return s == mount || s == longForm || slices.Contains(modes, s) }

func (s suite) jobs(names ...string) (jobs []job) {
	for _, name := range names {
		jobs = append(jobs, job{s, name})
	}
	return jobs
}

// job is what one supervised command runs.
type job struct {
	suite suite
	// name is a make target, a test of package integration, a package such as "./mds", or a package
	// and its fuzz target, such as "./wire FuzzDecode".
	name string
}

func (j job) String() string { return string(j.suite) + " " + j.name }

// alone reports whether nothing may run beside the job. sync(2) waits for every file system, also
// for the mounts that other tests have stopped on purpose.
// A mount buffers interleaved records only while it makes eight writes in a turn of a few milliseconds.
func (j job) alone() bool {
	return strings.HasPrefix(j.name, "TestSyncIsDurable") || j.name == "TestSharedFileInterleavedRecordsAreBuffered"
}

// wide reports whether the job runs several clusters or keeps all cores busy for minutes.
// No two such jobs run at once.
func (j job) wide() bool {
	return j.suite == target || j.suite == longForm && strings.HasPrefix(j.name, "TestLongWalk")
}

func without(jobs, others []job) []job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return slices.Contains(others, j) })
}
