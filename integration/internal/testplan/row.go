package testplan

import (
	"slices"
	"strings"
	"time"
)

// Tier says how often a row runs. make test-all runs every tier.
type Tier string

const (
	// Quick rows run in make test and in every CI run.
	Quick Tier = "quick"
	// Always rows run in every CI run.
	Always Tier = "always"
	// InMode rows run whenever CI chooses their suite as its mode.
	InMode Tier = "mode"
	// Rotate rows share the time that a CI run has left.
	Rotate Tier = "rotate"
)

var tiers = []Tier{Quick, Always, InMode, Rotate}

// Suite says how a row runs.
type Suite string

const (
	Unit Suite = "unit" // go test of a package, or of one of its tests
	Race Suite = "race" // the same with the race detector
	Fuzz Suite = "fuzz" // one fuzz target
	Make Suite = "make" // a make target with a harness of its own

	Mount Suite = "mount" // a test of package integration
	Real  Suite = "real"  // the long form of such a test

	Moved   Suite = "moved"   // such a test while three ranks move its directories
	Coded   Suite = "coded"   // on an erasure-coded pool, with a disk cache
	Snapped Suite = "snapped" // with a snapshot every few seconds
	Raced   Suite = "raced"   // with the race detector in mounts and daemons
)

// Modes are the suites of which each CI run has one.
var Modes = []Suite{Moved, Coded, Snapped, Raced}

// Suites lists all suites in the order of the table.
var Suites = slices.Concat([]Suite{Make, Unit, Race, Fuzz, Mount, Real}, Modes)

// Cluster reports whether the rows of the suite are tests of package integration.
func (s Suite) Cluster() bool { return s == Mount || s == Real || slices.Contains(Modes, s) }

// Key identifies a row.
type Key struct {
	Suite Suite
	// Name is a make target, a test of package integration, a package such as "./mds", or a
	// package and one of its tests, such as "./mds TestReplay".
	Name string
}

func (k Key) String() string { return string(k.Suite) + " " + k.Name }

// Split returns the two parts of the name of a unit, race or fuzz row. The test is empty in the
// row of a package, which runs those tests that have no row of their own.
func (k Key) Split() (pkg, test string) {
	pkg, test, _ = strings.Cut(k.Name, " ")
	return pkg, test
}

// Alone reports whether nothing may run beside the row. sync(2) waits for every file system, also
// for the mounts that other tests have stopped on purpose.
func (k Key) Alone() bool { return strings.HasPrefix(k.Name, "TestSyncIsDurable") }

// Wide reports whether the row runs several clusters or keeps all cores busy for minutes.
// No two such rows run at once.
func (k Key) Wide() bool { return k.Suite == Make || strings.HasPrefix(k.Name, "TestLongWalk") }

// Row is one line of the table.
type Row struct {
	Key
	Tier Tier
	Wall time.Duration // elapsed time, beside other rows
	CPU  time.Duration // of all its processes
	// Estimated is true if the times were typed in, until a run measures them.
	Estimated bool
}

// Cost estimates by how much the row lengthens a run on two cores, where rows overlap.
func (r Row) Cost() time.Duration {
	const (
		busyCores   = 1.8
		rowsAtOnce  = 6
		wideOverlap = 1.5
	)
	byCPU := time.Duration(float64(r.CPU) / busyCores)
	switch {
	case r.Alone():
		return r.Wall
	case r.Wide():
		return max(byCPU, time.Duration(float64(r.Wall)/wideOverlap))
	default:
		return max(byCPU, r.Wall/rowsAtOnce)
	}
}

// Cost adds up the costs of rows.
func Cost(rows []Row) (sum time.Duration) {
	for _, r := range rows {
		sum += r.Cost()
	}
	return sum
}
