package pglog

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
)

// SeedBugs replaces the rules that faults switch off.
func (l *Log) SeedBugs(faults env.Fault) {
	if faults.Has(env.SplitNoDedup) {
		l.inheritDedup = func(*Log) {}
	}
}
