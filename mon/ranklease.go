package mon

import (
	"math"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// rankLeases knows when the leases of metadata daemons began at the latest: a lease counts from
// the sending of a beacon. With that, a successor waits only for the rest of a lease (rule LS).
type rankLeases struct {
	elected int64 // earlier leaders granted none later; far back if there were no such leaders
	recent  map[wire.Instance]rankLease
	older   map[wire.Rank]int64 // the latest start among the leases that recent has forgotten
}

type rankLease struct {
	began int64
	rank  wire.Rank // that the daemon holds or held
}

func newRankLeases(now int64, fresh bool) rankLeases {
	if fresh {
		now = math.MinInt64 / 2
	}
	return rankLeases{elected: now, recent: map[wire.Instance]rankLease{}, older: map[wire.Rank]int64{}}
}

func (ls *rankLeases) heard(i wire.Instance, now int64) {
	lease, known := ls.recent[i]
	if !known {
		lease.rank = wire.NoRank
	}
	lease.began = now
	ls.recent[i] = lease
}

// void forgets the lease of a daemon that answers nothing any more.
func (ls *rankLeases) void(i wire.Instance) { delete(ls.recent, i) }

// update notes the holders in fs, and forgets the daemons that were last heard before cutoff.
func (ls *rankLeases) update(fs *clustermap.FSMap, cutoff int64) {
	for i, lease := range ls.recent {
		if rank, _, holds := fs.Holder(i); holds {
			lease.rank = rank
			ls.recent[i] = lease
		}
		if lease.began >= cutoff {
			continue
		}
		delete(ls.recent, i)
		if lease.rank != wire.NoRank {
			ls.older[lease.rank] = max(ls.older[lease.rank], lease.began)
		}
	}
}

// formerLeaseAgeMs is how long ago the last lease of an earlier holder of rank began, at least.
func (l *Leader) formerLeaseAgeMs(rank wire.Rank, holder wire.Instance) uint32 {
	ls := &l.mdss.leases
	began := ls.elected
	if older, ok := ls.older[rank]; ok {
		began = older
	}
	for i, lease := range ls.recent {
		if i != holder && lease.rank == rank {
			began = max(began, lease.began)
		}
	}
	return uint32(min((l.now-began)/1e6, math.MaxUint32))
}
