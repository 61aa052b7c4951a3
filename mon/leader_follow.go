package mon

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Standby replay: each rank has at most one standby that follows its journal. The maps do not store
// this. A standby repeats its rank in every beacon, so a new leader keeps the warm caches in use.

// chooseFollowed decides which rank the sender of a beacon follows.
func (l *Leader) chooseFollowed(d *mdsLife, m *wire.MDSBeacon) {
	w, fs := &l.mdss, l.state.FS
	_, _, holds := fs.Holder(m.Instance)
	d.follows, d.canFollow = 0, m.CanFollow && !holds && l.judge.Quarantined(m.Instance, m.Addr) == ""
	if !d.canFollow {
		return
	}
	for _, r := range append([]wire.Rank{m.Follows - 1}, sortedKeys(fs.Ranks)...) {
		in := fs.Ranks[r]
		if in.Created && fs.Wanted(r) && in.State != clustermap.RankDamaged && w.follower(fs, r) == nil && l.mayFollow(d, in.Daemon) {
			d.follows = r + 1
			return
		}
	}
}

// follower returns the standby that follows rank r, or nil.
func (w *mdsWatch) follower(fs *clustermap.FSMap, r wire.Rank) *mdsLife {
	for _, d := range w.daemons {
		if _, _, holds := fs.Holder(d.info.Instance); d.follows == r+1 && !holds {
			return d
		}
	}
	return nil
}

// preferFollower returns the follower of rank r if it can take the rank, and otherwise heir. One that
// has missed a beacon may have died with the holder.
func (l *Leader) preferFollower(r wire.Rank, heir clustermap.DaemonInfo) clustermap.DaemonInfo {
	w := &l.mdss
	d := w.follower(l.state.FS, r)
	if d == nil || w.decided[d.info.Instance] != "" || l.assigning(d.info.Instance) || l.suspected(d.info) ||
		l.now-d.heardAt > l.set.MDSLease/2 || d.format < max(w.formats[r], w.oldestFormat(l.state.FS)) {
		return heir
	}
	return d.info
}
