package scratch

import (
	"fmt"
	"sync/atomic"

	"github.com/capstan-fs/capstan/clustermap"
)

// unconfirmedGuard stops a chore while a PG may run on an older disk. A purge would go by old times there, and
// a migration would take newer objects for holes. Both would destroy what the newer copy needs.
type unconfirmedGuard struct {
	maps     func() (*clustermap.OSDMap, *clustermap.FSMap)
	allPools bool // or else only the metadata pool

	passed atomic.Pointer[clustermap.OSDMap]
}

// check accepts a nil guard.
func (g *unconfirmedGuard) check() error {
	if g == nil {
		return nil
	}
	osds, fs := g.maps()
	if g.passed.Load() == osds {
		return nil
	}
	for pg, config := range osds.PGs {
		if awaited := osds.Awaited(config); len(awaited) > 0 && (g.allPools || pg.Pool == fs.MetaPool) {
			return fmt.Errorf("osd.%d may have newer data than the running OSDs: end the warning PG_UNCONFIRMED of "+
				"`capstan health` first", awaited[0].Member.ID)
		}
	}
	g.passed.Store(osds)
	return nil
}
