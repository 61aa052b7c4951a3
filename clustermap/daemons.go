package clustermap

import (
	"maps"
	"slices"
	"strings"
)

// Host is the daemon's address without its port. Daemons of one server have the same.
func (d DaemonInfo) Host() string {
	if i := strings.LastIndexByte(d.Addr, ':'); i >= 0 {
		return d.Addr[:i]
	}
	return d.Addr
}

// Daemons lists the holders of ranks and then the standbys, in a fixed order.
func (m *FSMap) Daemons() (all []DaemonInfo) {
	for _, r := range slices.Sorted(maps.Keys(m.Ranks)) {
		if d := m.Ranks[r].Daemon; !d.Instance.IsZero() {
			all = append(all, d)
		}
	}
	for _, i := range slices.SortedFunc(maps.Keys(m.Standbys), compareInstance) {
		all = append(all, m.Standbys[i])
	}
	return all
}
