package deletion

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (r *Release) SeedBugs(faults env.Fault) {
	if faults.Has(env.NoReadBack) {
		r.send = func(*wire.StrayQuery) { r.OnOlderOSD(r.set.Primary) }
	}
}
