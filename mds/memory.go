package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// The account of the cache: what inodes, dentries, caps and leases take of Go's heap, by the
// sizes that its allocator really hands out. TestAccountOfMemoryIsTheHeaps compares it with
// the heap. What comes and goes with requests (messages, the journal's buffers) is not in it:
// that is the collector's headroom, which the daemon leaves beside the budget (mds/server).

// memory is the account and what keeps it within Config.CacheBytes.
type memory struct {
	used int64 // bytes
	caps int   // caps of all sessions

	rest      int      // steps until trim looks again: nothing could go
	grown     int      // inodes that came since trim looked
	starved   bool     // trim found nothing while the cache was over its bound: caps must come back
	asked     decay    // caps recalled lately, of all sessions
	nextAsk   int64    // recall looks again
	crowded   []func() // requests that wait for room …
	crowdedAt int64    // … the first of them since

	nextLeaseAsk int64 // recallLeases looks again
	crowdedUntil int64 // health reports throttling until then
}

// What one of each costs. Maps grow by doubling: their slots are taken as filled to two thirds.
var (
	inodeCost  = record.HeapSize[inode]() + 17*3/2 // and its slot in Rank.inodes
	dentryCost = record.HeapSize[dentry]() + 25*3/2 + 15
	capCost    = record.HeapSize[caps.Record]()
	leaseCost  = record.HeapSize[leaseRec]() + 8
	dirCost    = record.HeapSize[dir]() + 512 // the first nodes of its map and tree
	fileCost   = record.HeapSize[fileState]()
)

func dentryBytes(name string) int64 { return dentryCost + record.ByteSize(len(name)) }

// account takes in what hangs on in now: to be called when its record or its extensions changed.
func (r *Rank) account(in *inode) {
	n := in.rec.HeapBytes()
	if in.dir != nil {
		n += dirCost
	}
	if in.file != nil {
		n += fileCost
	}
	r.mem.used += n - int64(in.extra)
	in.extra = int32(n)
}

// Memory is the account, for `capstan status` and tests.
type Memory struct {
	Budget   int64 `json:"budget_bytes"`
	Used     int64 `json:"used_bytes"`
	Inodes   int   `json:"inodes"`
	Dentries int   `json:"dentries"`
	Caps     int   `json:"caps"`
}

// Memory shows it.
func (r *Rank) Memory() Memory {
	return Memory{r.cfg.CacheBytes, r.mem.used, len(r.inodes), r.numDentries, r.mem.caps}
}
