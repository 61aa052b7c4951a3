package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// SilentPeer is an OSD that is up and shares a PG with this one, but does not answer its pings.
type SilentPeer struct {
	OSD     wire.OSDID `json:"osd"`
	SinceMs int64      `json:"since_ms"`
}

// SilentPeers lists the peers that have missed two pings.
func (o *OSD) SilentPeers(now int64) (silent []SilentPeer) {
	for _, id := range o.peers() {
		if at, ok := o.heard[id]; ok && o.env.Map.OSDs[id].Up && now-at >= 3*o.cfg.HeartbeatNs {
			silent = append(silent, SilentPeer{id, (now - at) / 1e6})
		}
	}
	return silent
}

// peers lists the members and learners of this OSD's PGs, itself included.
func (o *OSD) peers() (ids []wire.OSDID) {
	for _, p := range o.order {
		for _, m := range p.set.InSync {
			ids = append(ids, m.ID)
		}
		for _, m := range p.set.Learners {
			ids = append(ids, m.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
