package env

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Several reports whether the file system should have more than one rank.
func (e *Env) Several() bool { return e.FSMap != nil && e.FSMap.MaxRanks > 1 }

// HadOthers reports whether it has ever had another rank, which may still be stopping.
func (e *Env) HadOthers() bool { return e.FSMap != nil && len(e.FSMap.Ranks) > 1 }

// Retiring reports whether this rank must export everything and stop.
func (e *Env) Retiring() bool {
	return e.Rank > 0 && e.FSMap != nil && uint32(e.Rank) >= e.FSMap.MaxRanks
}

// InService reports whether rank n exists and is not retiring. It may be failing over.
func (e *Env) InService(n wire.Rank) bool {
	if e.FSMap == nil {
		return true
	}
	_, exists := e.FSMap.Ranks[n]
	return exists && uint32(n) < e.FSMap.MaxRanks
}

// Wanted reports whether rank n should have a daemon. A retiring rank should until it has stopped.
func (e *Env) Wanted(n wire.Rank) bool { return e.FSMap == nil || e.FSMap.Wanted(n) }

func (e *Env) peer(n wire.Rank) clustermap.RankInfo {
	if e.FSMap == nil {
		return clustermap.RankInfo{}
	}
	return e.FSMap.Ranks[n]
}

// PeerActive reports whether rank n is active.
func (e *Env) PeerActive(n wire.Rank) bool { return e.peer(n).State == clustermap.RankActive }

// ShownInReplay reports whether the FSMap still shows this rank in replay.
func (e *Env) ShownInReplay() bool {
	state := e.peer(e.Rank).State
	return state == clustermap.RankReplay || state == clustermap.RankResolve
}

// Stopped reports whether rank n has retired. It owned nothing and had no open transaction.
func (e *Env) Stopped(n wire.Rank) bool { return e.peer(n).State == clustermap.RankStopped }

// Absent reports whether rank n has retired or is not in the FSMap.
func (e *Env) Absent(n wire.Rank) bool {
	return e.Stopped(n) || e.FSMap != nil && e.peer(n).State == clustermap.RankNone
}

// Holder returns the daemon of rank n.
func (e *Env) Holder(n wire.Rank) wire.Instance { return e.peer(n).Daemon.Instance }

// Allocator returns the rank that allocated an inode number, or NoRank if its range is newer than
// the FSMap. This rank answers for stopped ranks and for ranges without a rank.
func (e *Env) Allocator(ino wire.Ino) wire.Rank {
	if ino == wire.RootIno {
		return 0
	}
	inoRange := uint64(ino) >> 40
	if ino < wire.FirstFreeIno || e.FSMap == nil || slices.Contains(e.InoRanges, inoRange) {
		return e.Rank
	}
	for n := range wire.Rank(wire.MaxRanks) {
		if slices.Contains(e.peer(n).InoRanges, inoRange) && e.Wanted(n) {
			return n
		}
	}
	if inoRange >= e.FSMap.NextInoRange {
		return wire.NoRank
	}
	return e.Rank
}

// MapTimeoutNs limits a wait for a newer FSMap. Monitors send one within milliseconds.
const MapTimeoutNs = 1e9

type mapWait struct {
	until timer.Timer
	wake  func()
}

// OnNextMap runs fn at the next FSMap, or after the deadline and all earlier waiters.
func (e *Env) OnNextMap(until int64, fn func()) {
	w := &mapWait{wake: fn}
	e.Timers.Set(&w.until, until)
	e.mapWaits = append(e.mapWaits, w)
}

// WakeMapWaiters runs those that are due, or all if the map is new. It reports whether any ran.
func (e *Env) WakeMapWaiters(newMap bool) (ran bool) {
	for n := len(e.mapWaits); n > 0 && (newMap || e.mapWaits[0].until.Due(e.Now)); n-- {
		w := e.mapWaits[0]
		e.mapWaits, ran = e.mapWaits[1:], true
		e.Timers.Stop(&w.until)
		w.wake()
	}
	return ran
}
