package mds

// avoidNumbersOfNewerCopies acts if the rank may have read its journal from an older disk. The newer copy
// of that journal may have files whose data is in healthy PGs (docs/internals/replication.md).
func (r *Rank) avoidNumbersOfNewerCopies() {
	if _, unconfirmed := r.env.AwaitedOSD(); unconfirmed && r.inos.MayLeap() {
		r.inos.Leap(uint64(r.env.OSDMap.Epoch))
	}
}
