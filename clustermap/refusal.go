package clustermap

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Lacks reports whether m cannot be a later state of a map in which an OSD has seen something.
func (m *OSDMap) Lacks(seen wire.SeenInMap) bool {
	return m.Epoch < seen.Epoch || m.Contradicts(seen.Epoch, seen.MadeBy) ||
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

// Readmitted reports whether the operator has given up the history of an OSD that has refused the map, and
// the OSD has not booted since.
func (o OSD) Readmitted() bool { return !o.RefusesMap && o.RefusedAt != 0 }

// ReadmittedOSDs lists the OSDs for which Readmitted holds.
func (m *OSDMap) ReadmittedOSDs() []wire.OSDID {
	return slices.DeleteFunc(m.OSDIDs(), func(id wire.OSDID) bool { return !m.OSDs[id].Readmitted() })
}

// ReadmittedFrom reports whether the history that was given up is the one that ends with seen.
func (o OSD) ReadmittedFrom(seen wire.SeenInMap) bool {
	return o.Readmitted() && o.RefusedAt == seen.Epoch && o.RefusedUnder == seen.MadeBy
}

// Seen names the end of this map's history.
func (m *OSDMap) Seen() wire.SeenInMap {
	return wire.SeenInMap{Epoch: m.Epoch, MadeBy: m.MadeBy(m.Epoch).ID}
}

// osdFor returns what a peer of the given level can read of an OSD.
func osdFor(o OSD, level wire.Level) OSD {
	if level < wire.Level7 {
		o.RefusesMap = false
		o.RefusedAt, o.RefusedUnder = 0, 0
		o.Older = false
	}
	return o
}

// mentionsRefusal reports whether the table of OSDs needs level 7.
func (m *OSDMap) mentionsRefusal() bool {
	for _, o := range m.OSDs {
		if o != osdFor(o, wire.Level6) {
			return true
		}
	}
	return false
}

// withoutRefusals returns the table of OSDs for peers below level 7.
func (m *OSDMap) withoutRefusals() map[wire.OSDID]OSD {
	known := maps.Clone(m.OSDs)
	for id, o := range known {
		known[id] = osdFor(o, wire.Level6)
	}
	return known
}
