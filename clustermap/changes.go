package clustermap

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// Changes names the entries that may differ between two epochs of the OSDMap: those that were
// added, changed or removed. The lists are sorted.
type Changes struct {
	From, To  wire.Epoch
	Hierarchy bool     // CRUSH devices, buckets or rules
	Excepted  []uint64 // CRUSH inputs whose exceptions differ
	Pools     []uint32
	OSDs      []wire.OSDID
	PGs       []wire.PGID
	Blocked   []wire.Instance
	Losses    bool
	Eras      bool
}

// ChangesSince compares m with an older map. If m was made from that one, by Next or ApplyDelta, it
// does not visit the unchanged PGs and blocklist entries.
func (m *OSDMap) ChangesSince(old *OSDMap) Changes {
	c := Changes{From: old.Epoch, To: m.Epoch, Hierarchy: !sameHierarchy(&old.Crush, &m.Crush),
		Excepted: changedExceptions(old.Crush.Exceptions, m.Crush.Exceptions),
		Pools:    changedKeys(old.Pools, m.Pools, equal[Pool]),
		OSDs:     changedKeys(old.OSDs, m.OSDs, equal[OSD]),
		Losses:   !slices.Equal(old.Losses, m.Losses),
		Eras:     !slices.Equal(old.Eras, m.Eras)}
	if m.lineage.parent != nil && m.lineage.parent == old.lineage.self {
		c.PGs, c.Blocked = slices.Clone(m.lineage.pgs), slices.Clone(m.lineage.blocked)
	} else {
		c.PGs = changedKeys(old.PGs, m.PGs, func(a, b PGConfig) bool { return a.Equal(b) })
		c.Blocked = changedKeys(old.Blocklist, m.Blocklist, equal[BlockEntry])
	}
	c.sort()
	return c
}

func (c *Changes) sort() {
	c.Excepted, c.Pools = sortedSet(c.Excepted, cmp.Compare), sortedSet(c.Pools, cmp.Compare)
	c.OSDs, c.PGs = sortedSet(c.OSDs, cmp.Compare), sortedSet(c.PGs, ComparePG)
	c.Blocked = sortedSet(c.Blocked, compareInstance)
}

func sortedSet[K comparable](keys []K, compare func(a, b K) int) []K {
	slices.SortFunc(keys, compare)
	return slices.Compact(keys)
}

func equal[V comparable](a, b V) bool { return a == b }

func changedKeys[K comparable, V any](old, now map[K]V, same func(a, b V) bool) (keys []K) {
	kept := 0
	for k, v := range now {
		was, ok := old[k]
		if ok {
			kept++
		}
		if !ok || !same(was, v) {
			keys = append(keys, k)
		}
	}
	if kept < len(old) {
		for k := range old {
			if _, ok := now[k]; !ok {
				keys = append(keys, k)
			}
		}
	}
	return keys
}

func changedExceptions(a, b []crush.Exception) (xs []uint64) {
	if len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) {
		return nil
	}
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(a) > 0 && len(b) > 0 && a[0] == b[0]:
			a, b = a[1:], b[1:]
		case len(b) == 0 || len(a) > 0 && a[0].X <= b[0].X:
			xs, a = append(xs, a[0].X), a[1:]
		default:
			xs, b = append(xs, b[0].X), b[1:]
		}
	}
	return xs
}

func sameHierarchy(a, b *crush.Map) bool {
	return slices.Equal(a.Devices, b.Devices) &&
		slices.EqualFunc(a.Buckets, b.Buckets, func(x, y crush.Bucket) bool {
			return x.ID == y.ID && x.Type == y.Type && x.Name == y.Name && slices.Equal(x.Items, y.Items)
		}) &&
		slices.EqualFunc(a.Rules, b.Rules, func(x, y crush.Rule) bool { return x.Name == y.Name && slices.Equal(x.Steps, y.Steps) })
}

// historyLen is the number of steps that a History remembers.
const historyLen = 256

// History remembers what the latest epochs changed, and none of their maps.
type History struct{ steps []Changes }

// Add records the step that follows the last one.
func (h *History) Add(c Changes) {
	if len(h.steps) == historyLen {
		h.steps = slices.Delete(h.steps, 0, 1)
	}
	h.steps = append(h.steps, c)
}

// Between returns what changed between two epochs, or false if it does not know both.
func (h *History) Between(from, to wire.Epoch) (Changes, bool) {
	all := Changes{From: from, To: from}
	for _, c := range h.steps {
		if c.From != all.To || c.To > to {
			continue
		}
		all.To, all.Hierarchy = c.To, all.Hierarchy || c.Hierarchy
		all.Excepted, all.Pools = append(all.Excepted, c.Excepted...), append(all.Pools, c.Pools...)
		all.OSDs, all.PGs = append(all.OSDs, c.OSDs...), append(all.PGs, c.PGs...)
		all.Blocked = append(all.Blocked, c.Blocked...)
		all.Losses = all.Losses || c.Losses
		all.Eras = all.Eras || c.Eras
	}
	all.sort()
	return all, all.To == to
}
