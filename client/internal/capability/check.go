package capability

import (
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/invariant"
)

// Check states the invariants of all caps together. It needs an exclusive operation.
func (m *Manager) Check(r *invariant.Report) {
	held := map[*session.Session]int64{}
	for in := range m.Inodes.All {
		_, listed := m.revokes.since[in]
		r.If(in.Cap.Revoking(), listed, "a revoke in progress is listed")
		if in.Cap.ID() != 0 {
			held[in.At]++
		}
	}
	for _, s := range m.Sessions.All() {
		r.Hold(held[s] == s.Caps.Load(), "a session counts its caps")
	}
}
