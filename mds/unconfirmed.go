package mds

import "github.com/capstan-fs/capstan/wire"

// avoidNumbersOfNewerCopies acts if the rank may have read its journal from an older disk. The newer copy
// of that journal may have files whose data is in healthy PGs (docs/internals/replication.md).
func (r *Rank) avoidNumbersOfNewerCopies() {
	m := r.env.OSDMap
	if m == nil || !r.inos.MayLeap() {
		return
	}
	for num := range m.Pools[r.cfg.MetaPool].PGNum {
		if len(m.Awaited(m.PGs[wire.PGID{Pool: r.cfg.MetaPool, Num: num}])) > 0 {
			r.inos.Leap(uint64(m.Epoch))
			return
		}
	}
}
