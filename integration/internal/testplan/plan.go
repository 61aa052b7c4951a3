package testplan

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"time"
)

const (
	// QuickBudget bounds the cost of make test. Building takes the rest of its 8 minutes.
	QuickBudget = 4 * time.Minute
	// FixedBudget bounds the cost of what every CI run has, with the most expensive mode.
	FixedBudget = 22 * time.Minute
	// Budget is the cost to which a CI run is filled. Building and make check take the rest of
	// its 40 minutes.
	Budget = 32 * time.Minute
)

// Tree is the hash of a git tree. It makes every random choice of a CI run, so the same source
// gets the same tests and seeds everywhere.
type Tree string

func (t Tree) digest(purpose string) []byte {
	sum := sha256.Sum256([]byte(string(t) + " " + purpose))
	return sum[:]
}

func (t Tree) draw(purpose string, n int) uint64 {
	return binary.BigEndian.Uint64(t.digest(purpose)) % uint64(n)
}

// Seed is the first seed of the simulators and the other random tests.
func (t Tree) Seed() uint64 { return 1 + t.draw("seed", 1_000_000_000) }

// Mode is the further suite in which the mount tests run.
func (t Tree) Mode() Suite { return Modes[t.draw("mode", len(Modes))] }

// Plan is what a run contains.
type Plan struct {
	// Required rows run however long they take.
	Required Table
	// Optional rows are dropped if the run is late.
	Optional Table
}

// Fixed returns the rows that run for every tree with this mode.
func (t Table) Fixed(mode Suite) Table {
	return t.Where(func(r Row) bool { return r.Tier == Quick || r.Tier == Always || r.Tier == InMode && r.Suite == mode })
}

// Plan selects the rows of a CI run. changed lists the files that the submission changed.
func (t Table) Plan(tree Tree, source Source, changed []string, budget time.Duration) Plan {
	plan := Plan{Required: t.Fixed(tree.Mode())}
	var rest Table
	for _, r := range t.Where(func(r Row) bool { return r.Tier == Rotate }) {
		if touches(changed, source[r.Key].Paths) {
			plan.Required = append(plan.Required, r)
		} else {
			rest = append(rest, r)
		}
	}
	slices.SortFunc(rest, func(a, b Row) int {
		return bytes.Compare(tree.digest(a.String()), tree.digest(b.String()))
	})
	left := budget - Cost(plan.Required)
	for _, r := range rest {
		if r.Cost() <= left {
			plan.Optional = append(plan.Optional, r)
			left -= r.Cost()
		}
	}
	return plan
}

// touches reports whether a changed file is one of paths, or below one.
func touches(changed, paths []string) bool {
	for _, p := range paths {
		if slices.ContainsFunc(changed, func(file string) bool { return file == p || strings.HasPrefix(file, p+"/") }) {
			return true
		}
	}
	return false
}
