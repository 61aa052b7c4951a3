package clustermap

import "github.com/capstan-fs/capstan/wire"

// Growth is what a host has seen of a cluster with several monitors. It exposes a monitor that has
// returned from an image of the time when it was the only voter. The zero value exposes none.
type Growth struct {
	Index    uint64     `json:"raft_index"`   // from the leader's wire.MonVoters
	MonEpoch wire.Epoch `json:"monmap_epoch"` // of the MonMap at that time
}

// GrowthIn returns what a leader's maps show. It is zero while the cluster has a single monitor.
func GrowthIn(voters *wire.MonVoters, m *MonMap) Growth {
	if voters == nil || voters.Sole && len(m.Mons) < 2 {
		return Growth{}
	}
	return Growth{Index: voters.Index, MonEpoch: m.Epoch}
}

// After reports whether g is of a later time than other. A sole voter keeps its index while monitors
// without a vote join, so the MonMap tells those times apart.
func (g Growth) After(other Growth) bool {
	return g.Index > other.Index || g.Index == other.Index && g.MonEpoch > other.MonEpoch
}

// Outdates reports whether a leading monitor is such an image. Releases before 0.7.0 send no voters.
// Their map has to tell, since it lists three monitors before any but the first votes.
func (g Growth) Outdates(voters *wire.MonVoters, m *MonMap) bool {
	if voters != nil {
		return voters.Sole && g.After(Growth{Index: voters.Index, MonEpoch: m.Epoch})
	}
	return len(m.Mons) < 3 && m.Epoch < g.MonEpoch
}
