package clustermap

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// Shortfall describes a PG that would be left with fewer holders than its objects need.
type Shortfall struct {
	Pool    Pool
	Holders []wire.OSDID // whose shards may be missing
}

func (s Shortfall) String() string {
	return fmt.Sprintf("%s may lack shards of pool %q, which can spare only %d of its holders", OSDNames(s.Holders), s.Pool.Name, s.Pool.Coding.M)
}

// OSDNames returns a list such as "osd.0,osd.3".
func OSDNames(ids []wire.OSDID) string {
	var names []string
	for _, id := range ids {
		names = append(names, fmt.Sprintf("osd.%d", id))
	}
	return strings.Join(names, ",")
}

// ShortfallWithout finds a PG that has a holder among givenUp, and that cannot spare its holders among
// givenUp and absent together. An OSD that is out or draining counts as a holder of every PG, because the map does
// not say whether its shards have found another place.
func (m *OSDMap) ShortfallWithout(givenUp, absent []wire.OSDID) (_ Shortfall, found bool) {
	isGivenUp := func(id wire.OSDID) bool { return slices.Contains(givenUp, id) }
	remains := func(id wire.OSDID) bool { return !isGivenUp(id) && !slices.Contains(absent, id) }
	takesData := map[wire.OSDID]bool{}
	for _, d := range m.DataDevices("") {
		takesData[wire.OSDID(d.ID)] = true
	}
	leaving := slices.DeleteFunc(m.OSDIDs(), func(id wire.OSDID) bool { return takesData[id] || remains(id) })
	for _, pg := range m.PGIDs() {
		pool := m.Pools[pg.Pool]
		if !pool.Coding.Used() {
			continue
		}
		lacking := append(slices.DeleteFunc(m.Holders(pg), remains), leaving...)
		if len(lacking) > pool.Coding.M && slices.ContainsFunc(lacking, isGivenUp) {
			slices.Sort(lacking)
			return Shortfall{Pool: pool, Holders: lacking}, true
		}
	}
	return Shortfall{}, false
}
