// Package fairshare tells who has used most of a resource lately. Whoever hands the resource out
// serves the lightest user first, so a flood delays mainly its own author.
//
// Use decays exponentially. An Account stores its logarithm plus the time, in half-lives, so accounts
// compare without a clock and keep their order until one is charged.
package fairshare

import (
	"cmp"
	"math"
)

// Account is the recent use of one client. The zero value has none.
type Account struct{ level float64 }

// Compare orders accounts of one Ledger by rising use.
func (a Account) Compare(b Account) int { return cmp.Compare(a.level, b.level) }

// MuchLighter reports whether a has used less than half as much as b.
func (a Account) MuchLighter(b Account) bool { return a.level+1 < b.level }

// Ledger charges the accounts of one resource. Its size does not depend on their number.
type Ledger struct {
	HalfLifeNs int64

	heaviest Account
}

// Charge adds a cost of at least 1 to an account. Times are monotonic nanoseconds.
func (l *Ledger) Charge(a *Account, now int64, cost float64) {
	age := float64(now) / float64(l.HalfLifeNs)
	a.level = age + math.Log2(math.Exp2(a.level-age)+cost)
	l.heaviest.level = max(l.heaviest.level, a.level)
}

// Light reports whether a is much lighter than the heaviest account. A lone client never is.
func (l *Ledger) Light(a Account) bool { return a.MuchLighter(l.heaviest) }
