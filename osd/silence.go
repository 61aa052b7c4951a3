package osd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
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

// silenceText is empty for a peer that is down or new.
func (o *OSD) silenceText(id wire.OSDID) string {
	if at, ok := o.heard[id]; ok {
		return fmt.Sprintf(", silent for %d ms", (o.env.Now-at)/1e6)
	}
	return ""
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

// forgetFormerPeers drops the OSDs that are not in a sorted list. They get no pings, so their silence
// must not count when they share a PG with this one again.
func (o *OSD) forgetFormerPeers(peers []wire.OSDID) {
	maps.DeleteFunc(o.heard, func(id wire.OSDID, _ int64) bool {
		_, isPeer := slices.BinarySearch(peers, id)
		return !isPeer
	})
}

// noteRestarts keeps the silence of a process from counting against its successor in the next map.
func (o *OSD) noteRestarts(next *clustermap.OSDMap) {
	for id := range o.heard {
		if next.OSDs[id].Instance != o.env.Map.OSDs[id].Instance {
			o.heard[id] = o.env.Now
		}
	}
}
