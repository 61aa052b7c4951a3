package delegation

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the delegations. It needs an exclusive operation.
func (m *Manager) Check(r *invariant.Report) {
	for in := range m.Inodes.All {
		r.If(in.Delegated(), m.Dirs.Has(in), "ticks visit a delegated directory")
	}
}
