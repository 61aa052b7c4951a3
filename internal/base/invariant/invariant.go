// Package invariant checks whole structures against their rules, in tests. An owner of state lists its
// rules in a method Check, which changes nothing. Rules that cost nothing to assert use package must.
package invariant

import (
	"strings"

	"github.com/capstan-fs/capstan/internal/base/must"
)

// MaxWalk is the length of the longest list that a frequent check visits. A test that builds a longer
// one would otherwise take quadratic time.
const MaxWalk = 128

var enabled bool

// Enable turns the checks on. A test binary calls it before it starts a client.
func Enable() { enabled = true }

// Enabled reports whether Enable was called.
func Enabled() bool { return enabled }

// Report collects the rules that are broken.
type Report struct{ broken []string }

// Hold states a rule.
func (r *Report) Hold(holds bool, rule string) {
	if !holds {
		r.broken = append(r.broken, rule)
	}
}

// If states a rule that applies under a condition.
func (r *Report) If(applies, holds bool, rule string) { r.Hold(!applies || holds, rule) }

// Enforce panics if a rule is broken. Only then does it call describe, which names the object.
func (r *Report) Enforce(describe func() string) {
	if len(r.broken) > 0 {
		must.Failf("%s: %s", strings.Join(r.broken, "; "), describe())
	}
}

// Broken returns the rules that a Check finds broken.
func Broken(check func(*Report)) []string {
	var r Report
	check(&r)
	return r.broken
}
