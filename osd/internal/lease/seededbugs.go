package lease

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (l *Leases) SeedBugs(faults env.Fault) {
	if faults.Has(env.OneLease) {
		l.rules.needed = func(q *acting.Peer) bool { return l.set.Counts(q) && q.Index == 0 }
	}
	if faults.Has(env.LendFreely) {
		l.rules.limitsLending = func(*acting.Peer) bool { return false }
	}
	if faults.Has(env.MemberNoLease) {
		l.rules.readRuns = func() bool { return true }
	}
	if faults.Has(env.MemberNoBarrier) {
		l.rules.readCovers = func(wire.Epoch) bool { return true }
	}
	if faults.Has(env.NoDropWait) {
		l.rules.blocksCommit = func() bool { return false }
	}
	if covers := l.rules.pendingCovers; faults.Has(env.LendPending) {
		l.rules.pendingCovers = func() bool {
			covers() // it also drops the read leases that have ended
			return true
		}
	}
	if inherit := l.rules.inherit; faults.Has(env.SplitNoLease) {
		l.rules.inherit = func(parent *Leases) {
			inherit(parent)
			l.granted = granted{}
		}
	}
	if inherit := l.rules.inherit; faults.Has(env.SplitNoLent) {
		l.rules.inherit = func(parent *Leases) {
			inherit(parent)
			l.lent = nil
		}
	}
}
