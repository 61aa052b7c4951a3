package mds

import (
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// clients is what a Rank keeps for its sessions and caps as a whole.
type clients struct {
	flocks    *filelock.Graph
	lockFiles []*cache.Inode              // those with a table of file locks
	offers    map[wire.Ino]*offer         // directories of which clients have not said yet what locks they have there
	arriving  int                         // directories whose file locks are being installed …
	lockWaits []func()                    // … and who waits for that
	flocking  map[uint64]*request.Request // parked Setlk by the handle that filelock knows
	untold    []untold                    // of those, whose clients do not know their places yet, as they were queued
	deadlocks *deadlock.Detector          // the search for circles of them over ranks

	afterCuts, replayed func()
	sessionTimer        timer.Timer
	lockProbes          lockProbes
	yields              lockYields
}

// sessionLive is what a session keeps of its client's life (4.7).
type sessionLive struct {
	claims  []lockClaim // reconnect: file locks, until active
	refused int64       // stale: when a file lock of it was first in the way of one who would not wait; 0: not yet
	coming  []coming    // file locks below directories that may come here

	queued       map[wire.Tid]*request.Request
	probeOverdue bool // it has not answered a LockProbe in time
}
