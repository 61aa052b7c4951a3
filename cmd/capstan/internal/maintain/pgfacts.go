package maintain

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// pgFacts remembers what has been found out about the PGs of one OSDMap. A pod judges the stop of every
// server every few seconds, and visits PGs only when the map has changed.
type pgFacts struct {
	of      *clustermap.OSDMap
	onOSD   map[wire.OSDID][]wire.PGID // as a member or learner
	reasons map[string][]Reason        // by the stopping OSDs
}

// pgReasons is view.pgReasons. The caller must not change the result.
func (f *pgFacts) pgReasons(v view) []Reason {
	if f.of != v.osd {
		*f = pgFacts{of: v.osd, onOSD: map[wire.OSDID][]wire.PGID{}, reasons: map[string][]Reason{}}
		for pg, cfg := range v.osd.PGs {
			for _, mb := range slices.Concat(cfg.InSync, cfg.Learners) {
				f.onOSD[mb.ID] = append(f.onOSD[mb.ID], pg)
			}
		}
	}
	osds := v.osds()
	key := fmt.Sprint(osds)
	reasons, known := f.reasons[key]
	if !known {
		var pgs []wire.PGID
		for _, id := range osds {
			pgs = append(pgs, f.onOSD[id]...)
		}
		slices.SortFunc(pgs, clustermap.ComparePG)
		reasons = v.reasonsAmong(slices.Compact(pgs))
		f.reasons[key] = reasons
	}
	return reasons
}
