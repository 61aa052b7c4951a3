package clustermap

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// MaxFormer limits the former members that a PG remembers.
const MaxFormer = 8

// Former is a member that has left a PG and was not replaced. If the last member restarts from an older
// disk, the former members are the only ones that have the later writes (docs/internals/replication.md, R13).
type Former struct {
	_msgpack struct{} `msgpack:",as_array"`
	Member   Member
	// Since is the interval in which the PG went on without comparing its log with this member's.
	// It is 0 if the PG has not done so.
	Since uint64
	// Had is where the PG's log ended at that time.
	Had wire.Version
	// Needed says that the disks of all members were older at that time. Such an entry outlasts its store.
	Needed bool `wire:"optional,7" json:",omitempty"`
	// Outrun says that the PG has had enough members for writes without this one, in an interval that has ended.
	Outrun bool `wire:"optional,7" json:",omitempty"`
}

// Skipped reports whether the PG has gone on without the entry of a version, because it was written
// before Since and after the end of the PG's log.
func (f Former) Skipped(v wire.Version) bool { return f.Had.Less(v) && v.Interval < f.Since }

// Covers reports whether the PG is marked as unconfirmed for this member, with a log that ends at last.
func (f Former) Covers(last wire.Version) bool { return f.Since != 0 && !last.Less(f.Had) }

// Awaited returns the former members that may have a newer copy of a PG, in the order in which they
// left. The PG is unconfirmed while there are any.
func (m *OSDMap) Awaited(c PGConfig) (awaited []Former) {
	for _, f := range c.Former {
		if f.Since != 0 && !m.StoreGone(f.Member) {
			awaited = append(awaited, f)
		}
	}
	return awaited
}

// Awaits reports whether an OSD is among those of Awaited.
func (m *OSDMap) Awaits(c PGConfig, id wire.OSDID) bool {
	return slices.ContainsFunc(m.Awaited(c), func(f Former) bool { return f.Member.ID == id })
}

// AwaitedDown returns an awaited OSD that is down. It may have the newest copy even if others have left the PG
// later, because their disks may be older too.
func (m *OSDMap) AwaitedDown(c PGConfig) (wire.OSDID, bool) {
	for _, f := range slices.Backward(m.Awaited(c)) {
		if !m.IsUp(f.Member) {
			return f.Member.ID, true
		}
	}
	return wire.NoOSD, false
}

// AllOlder reports whether the disks of all members of a PG are known to have lost writes.
func (m *OSDMap) AllOlder(c PGConfig) bool {
	return !slices.ContainsFunc(c.InSync, func(mb Member) bool { return !m.OSDs[mb.ID].Older })
}

// MayLackWrites reports whether the copy of an awaited OSD need not be the newest: its disk is older too, or a needed
// member that has left after it is gone.
func (m *OSDMap) MayLackWrites(c PGConfig, id wire.OSDID) bool {
	i := slices.IndexFunc(c.Former, func(f Former) bool { return f.Member.ID == id && !m.StoreGone(f.Member) })
	return m.OSDs[id].Older || slices.ContainsFunc(c.Former[i+1:], func(f Former) bool { return f.Needed && m.StoreGone(f.Member) })
}

// LacksMark reports whether a PG whose members have restarted, and whose log ends at last, must be marked for a
// former member. One whose store is gone matters only to older disks.
func (m *OSDMap) LacksMark(c PGConfig, f Former, last wire.Version) bool {
	return !f.Covers(last) && (!m.StoreGone(f.Member) || m.AllOlder(c))
}

// NeedsFormer reports whether the PG must not serve before a former member is compared, or it is revived (R15).
func (c PGConfig) NeedsFormer() bool {
	return slices.ContainsFunc(c.Former, func(f Former) bool { return f.Needed })
}

// AwaitingPGs counts, for each OSD, the PGs that await it.
func (m *OSDMap) AwaitingPGs() map[wire.OSDID]int {
	counts := map[wire.OSDID]int{}
	for _, c := range m.PGs {
		for _, f := range m.Awaited(c) {
			counts[f.Member.ID]++
		}
	}
	return counts
}

func (c PGConfig) needsLevel7() bool { return c.Former != nil || c.Rewound != 0 }

// configFor returns what a peer of the given level can read of a configuration.
func configFor(c PGConfig, level wire.Level) PGConfig {
	if level < wire.Level7 {
		c.Former = nil
		c.Rewound = 0
	}
	return c
}

// withoutFormer returns a table of PGs for peers below level 7. It copies the table only if it must.
func withoutFormer(pgs map[wire.PGID]PGConfig) map[wire.PGID]PGConfig {
	known, copied := pgs, false
	for pg, c := range pgs {
		if !c.needsLevel7() {
			continue
		}
		if !copied {
			known = maps.Clone(pgs)
			copied = true
		}
		known[pg] = configFor(c, wire.Level6)
	}
	return known
}
