package mds

import "github.com/capstan-fs/capstan/clustermap"

// avoidNumbersOfNewerCopies acts if the rank may have read its journal from an older disk, or after a revival.
// The other copy of that journal may have files whose data is in healthy PGs (docs/internals/replication.md).
func (r *Rank) avoidNumbersOfNewerCopies() {
	_, unconfirmed := r.env.AwaitedOSD()
	if revived := r.cfg.Rejected == clustermap.RejectedMetadata; (unconfirmed || revived) && r.inos.MayLeap() {
		r.inos.Leap(uint64(r.env.OSDMap.Epoch))
	}
}
