package clustermap

import "github.com/capstan-fs/capstan/wire"

// InstanceEnded reports whether i is known to answer nothing any more, so that its leases are void.
// An instance that was only fenced may still run.
func (m *OSDMap) InstanceEnded(i wire.Instance) bool { return m.Blocklist[i].Clean }

// Ended is InstanceEnded for the last instance of a member.
func (m *OSDMap) Ended(mb Member) bool {
	o, ok := m.OSDs[mb.ID]
	return ok && o.UUID == mb.UUID && m.InstanceEnded(o.Instance)
}
