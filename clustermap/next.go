package clustermap

import (
	"maps"

	"github.com/capstan-fs/capstan/wire"
)

// lineage says how a map was made from its predecessor, without keeping that alive.
type lineage struct {
	self, parent *byte // identify the two maps
	pgs          []wire.PGID
	blocked      []wire.Instance
}

// Next returns a draft of the following epoch. Its Pools and OSDs may be changed directly. It shares
// PGs and Blocklist with m until the methods below change them. Seal it when it is complete.
func (m *OSDMap) Next() *OSDMap {
	n := *m
	n.Epoch++
	n.Pools, n.OSDs = cloneTable(m.Pools), cloneTable(m.OSDs)
	n.lineage = lineage{self: new(byte), parent: m.lineage.self}
	return n.Seal()
}

func cloneTable[K comparable, V any](table map[K]V) map[K]V {
	if table == nil {
		return map[K]V{}
	}
	return maps.Clone(table)
}

// SetPG sets the configuration of a PG in a draft.
func (m *OSDMap) SetPG(pg wire.PGID, c PGConfig) { m.editPG(pg)[pg] = c }

// RemovePG removes a PG from a draft.
func (m *OSDMap) RemovePG(pg wire.PGID) { delete(m.editPG(pg), pg) }

// SetBlocked sets a blocklist entry in a draft.
func (m *OSDMap) SetBlocked(i wire.Instance, e BlockEntry) { m.editBlocked(i)[i] = e }

// RemoveBlocked removes a blocklist entry from a draft.
func (m *OSDMap) RemoveBlocked(i wire.Instance) { delete(m.editBlocked(i), i) }

func (m *OSDMap) editPG(pg wire.PGID) map[wire.PGID]PGConfig {
	if len(m.lineage.pgs) == 0 {
		m.PGs = cloneTable(m.PGs)
	}
	m.lineage.pgs = append(m.lineage.pgs, pg)
	return m.PGs
}

func (m *OSDMap) editBlocked(i wire.Instance) map[wire.Instance]BlockEntry {
	if len(m.lineage.blocked) == 0 {
		m.Blocklist = cloneTable(m.Blocklist)
	}
	m.lineage.blocked = append(m.lineage.blocked, i)
	return m.Blocklist
}

// CheckDraft is Check for a draft whose predecessor passed it, and in which no pool has lost PGs.
// It skips the PGs and blocklist entries that are unchanged.
func (m *OSDMap) CheckDraft() error {
	if err := m.checkOutline(); err != nil {
		return err
	}
	for _, pg := range m.lineage.pgs {
		if c, ok := m.PGs[pg]; ok {
			if err := m.checkPG(pg, c); err != nil {
				return err
			}
		}
	}
	for _, i := range m.lineage.blocked {
		if err := m.checkBlocked(i, m.Blocklist[i]); err != nil {
			return err
		}
	}
	return nil
}
