package space

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
)

// SeedBugs replaces the rules that faults switch off.
func (t *Tracker) SeedBugs(faults env.Fault) {
	if faults.Has(env.NoRoom) {
		t.exceeds = func(_, _ uint64) bool { return false }
	}
}
