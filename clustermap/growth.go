package clustermap

import "github.com/capstan-fs/capstan/wire"

// Growth is what a host has seen of a cluster with several voting monitors. It exposes a monitor
// that has returned from an image of the time when it was the only voter. The zero value exposes none.
type Growth struct {
	Index    uint64     `json:"raft_index"`   // several voters had committed the log up to here
	MonEpoch wire.Epoch `json:"monmap_epoch"` // of the MonMap at that time
}

// Outdates reports whether a leading monitor is such an image. Releases before 0.7.0 send no voters.
// Their map has to tell, since it lists three monitors before any but the first votes.
func (g Growth) Outdates(voters *wire.MonVoters, m *MonMap) bool {
	if voters != nil {
		return voters.Sole && voters.Index < g.Index
	}
	return len(m.Mons) < 3 && m.Epoch < g.MonEpoch
}
