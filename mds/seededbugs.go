package mds

// This file is the only place where seeded bugs enter a rank. Each replaces or wraps something that
// a component calls, so production code has no branch for it.

// seedBugs installs the bugs that Config.Faults and Config.Wrong select.
func (r *Rank) seedBugs() {
	for f := Fault(1); f != 0; f <<= 1 {
		if r.cfg.Faults&f != 0 {
			r.seedFault(f)
		}
	}
}

func (r *Rank) seedFault(f Fault) {
	switch f {
	// Output, caps and recovery.

	// Operations and transactions.

	// Replicas and statistics.

	// Migration.
	}
}
