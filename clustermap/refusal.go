package clustermap

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Lacks reports whether m cannot be a later state of a map in which an OSD has seen something.
func (m *OSDMap) Lacks(seen wire.SeenInMap) bool {
	return m.Epoch < seen.Epoch || m.contradicts(seen.Epoch, seen.MadeBy) ||
		m.PGs[seen.PG].Interval < seen.Interval && !m.PoolGone(seen.PG.Pool)
}

// Refusers lists the OSDs that have proved that their history of the map is not the monitors'. Any PG
// may then be outdated, so none is served while there are any (docs/internals/replication.md, R14).
func (m *OSDMap) Refusers() (ids []wire.OSDID) {
	for id, o := range m.OSDs {
		if o.RefusesMap {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// osdFor returns what a peer of the given level can read of an OSD.
func osdFor(o OSD, level wire.Level) OSD {
	o.RefusesMap = o.RefusesMap && level >= wire.Level7
	return o
}

// withoutRefusals returns the table of OSDs for peers below level 7.
func (m *OSDMap) withoutRefusals() map[wire.OSDID]OSD {
	known := maps.Clone(m.OSDs)
	for _, id := range m.Refusers() {
		known[id] = osdFor(known[id], wire.Level6)
	}
	return known
}
