package health

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// WhyShardsAreAwaited says why any disk may have shards that the running primaries know nothing of, or is empty.
// Only the block maps in the copy of an awaited OSD name those shards.
func WhyShardsAreAwaited(m *clustermap.OSDMap) string {
	var awaited []wire.OSDID
	for pg, config := range m.PGs {
		if former := m.Awaited(config); len(former) > 0 && m.Pools[pg.Pool].Coding.Used() {
			awaited = append(awaited, former[0].Member.ID)
		}
	}
	if len(awaited) == 0 {
		return ""
	}
	return fmt.Sprintf("osd.%d may have newer copies of PGs, whose shards can be on any disk (PG_UNCONFIRMED)", slices.Min(awaited))
}
