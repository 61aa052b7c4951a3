package recovery

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (l *Learner) SeedBugs(faults env.Fault) {
	if faults.Has(env.LogOfUnfilled) {
		l.rules.mayUseLog = func() bool { return true }
	}
	if faults.Has(env.LogNoCut) {
		l.rules.diverges = func(*pglog.Entry) bool { return false }
	}
	if faults.Has(env.FilledAhead) {
		l.rules.behindCopies = func() bool { return false }
	}
	if faults.Has(env.PartsEarly) {
		l.rules.behindPartial = func() bool { return false }
	}
	if faults.Has(env.PartsAside) {
		l.rules.partialChange = func(e *pglog.Entry) object.Change {
			c := e.Change()
			c.Muts = nil
			return c
		}
	}
}

// SeedBugs replaces the rules that faults switch off.
func (s *Source) SeedBugs(faults env.Fault) {
	if faults.Has(env.AddBeforeActive) {
		s.mayFill = func() bool { return true }
	}
	if faults.Has(env.NoDedupCopy) {
		s.addDedup = func(*wire.LearnStart) {}
	}
}
