package reconcile

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (p *Primary) SeedBugs(faults env.Fault) {
	if faults.Has(env.NoRecon) {
		p.sameLog = func(wire.Version) bool { return true }
	}
	if faults.Has(env.PendingLacks) {
		p.counts = func(q *acting.Peer) bool { return !q.Learner }
	}
}

// SeedBugs replaces the rules that faults switch off.
func (r *Replica) SeedBugs(faults env.Fault) {
	if faults.Has(env.NoRecon) {
		r.rules.needsFix = func(wire.Version) bool { return false }
	}
	if faults.Has(env.CutNotAtomic) {
		r.rules.cut = func(common wire.Version) *pglog.Txn {
			r.Log.Submit(r.Log.Cut(common))
			return &pglog.Txn{}
		}
	}
}

// SeedBugs replaces the rules that faults switch off.
func (s *Standing) SeedBugs(faults env.Fault) { s.compares = !faults.Has(env.PrimaryAlwaysWins) }
