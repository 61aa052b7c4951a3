package lease

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// granted is what a replica has promised to primaries (R6), and waits out before it leads (R7).
type granted struct {
	to       wire.Instance
	interval uint64
	until    int64

	earlier  int64 // the end of the leases of earlier holders, and of the one assumed at boot (R2)
	voided   int64 // the same without regard to whether they have ended
	departed int64 // until then, members that have left may read under what the holder lent them
}

func (g *granted) extend(to wire.Instance, interval uint64, until int64, m *clustermap.OSDMap) {
	if g.to != to {
		*g = granted{to: to, earlier: g.end(m), voided: max(g.voided, g.until)}
	}
	g.interval, g.until = interval, max(g.until, until)
}

// end is when nobody can read under these leases any more, apart from present members. Those give
// their read leases up before a new interval becomes active.
func (g *granted) end(m *clustermap.OSDMap) int64 {
	if m.InstanceEnded(g.to) {
		return max(g.earlier, min(g.until, g.departed))
	}
	return max(g.earlier, g.until)
}

// changeMembers notes a new in-sync set.
func (g *granted) changeMembers(old, next []clustermap.Member, m *clustermap.OSDMap) {
	if slices.ContainsFunc(old, func(mb clustermap.Member) bool { return !slices.Contains(next, mb) && !m.Ended(mb) }) {
		g.departed, g.earlier = g.until, max(g.earlier, g.voided)
	}
}
