package membership

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
)

// SeedBugs replaces the rules that faults switch off.
func (m *Manager) SeedBugs(faults env.Fault) {
	if faults.Has(env.AddBeforeActive) {
		m.mayAdd = func() bool { return true }
	}
	if faults.Has(env.NoPending) {
		m.add = func(q *acting.Peer) {
			if m.set.SinceProposal() > 3e8 {
				m.set.ProposeAdd(q)
			}
		}
	}
}
