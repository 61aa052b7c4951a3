package repair

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// SeedBugs replaces the rules that faults switch off.
func (r *Repairer) SeedBugs(faults env.Fault) {
	if faults.Has(env.MendStale) {
		r.mendOutdated = func(*wire.ObjMend) bool { return false }
	}
	if faults.Has(env.HealStale) {
		r.copyFits = func(bool, *wire.ObjCopy, object.Stat) bool { return true }
	}
}
