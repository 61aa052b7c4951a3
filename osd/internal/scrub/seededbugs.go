package scrub

import (
	"github.com/capstan-fs/capstan/osd/internal/env"
)

// SeedBugs replaces the rules that faults switch off.
func (s *Scrubber) SeedBugs(faults env.Fault) {
	if faults.Has(env.ScrubWritten) {
		s.writtenInRun = func(string) bool { return false }
	}
}
