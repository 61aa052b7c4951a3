package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/agenda"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// clients is what a Rank keeps for its sessions and caps as a whole.
type clients struct {
	early []Event // what came before the journal was read
	opens []Event // SessionOpens that came before the rank was active

	capID    uint64
	leaseSeq uint32
	fsOwed   map[*cache.Dir]map[*sessions.Session]*owing

	revokes *sessions.Revokes[ask]
	loners  agenda.Agenda[*cache.Inode] // whose ideal loner changes by time alone

	flocks    *filelock.Graph
	lockFiles []*cache.Inode      // those with a table of file locks
	offers    map[wire.Ino]*offer // directories of which clients have not said yet what locks they have there
	arriving  int                 // directories whose file locks are being installed …
	lockWaits []func()            // … and who waits for that
	flocking  map[uint64]*request // parked Setlk by the handle that filelock knows
	untold    []untold            // of those, whose clients do not know their places yet, as they were queued
	deadlocks *deadlock.Detector  // the search for circles of them over ranks
	probing   int                 // size probes under way

	reclaimed   []*cache.Inode // reconnect: with caps that clients said they have
	window      int64          // reconnect: end of the window, 0: not in it
	lastAnswer  int64
	nextSession int64        // when tickSessions is due, as it said last
	showing     *caps.Record // a reply with this cap is being built: no GRANT for it

	hushed      []func() // changes that wait for silentUntil
	silentUntil int64    // takeover: shared access only before this (section 6, silent sessions)

	sessionTimer timer.Timer
	lockProbes   lockProbes
	yields       lockYields
}

// sessionLive is what a session keeps of its client's life (4.7).
type sessionLive struct {
	mute     bool                // … without having said what it has of the life before: its close waits until that is forgotten
	last     bool                // reconnect: it has said everything
	parts    int                 // reconnect: inodes that are still being opened
	said     int                 // reconnect: how often it had to begin anew
	claims   []lockClaim         // reconnect: file locks, until active
	refused  int64               // stale: when a file lock of it was first in the way of one who would not wait; 0: not yet
	unplaced []wire.ReconnectCap // of inodes that are not there, until clientreplay has ended
	left     []leftCap           // of inodes that are at another rank, until the window has ended
	coming   []coming            // file locks below directories that may come here
	late     []*wire.CapUpdate   // with names that are still to be read, and those behind them

	queued       map[wire.Tid]*request
	replay       []replayItem
	probeOverdue bool // it has not answered a LockProbe in time
}

func (r *Rank) staleAfter() int64 { return slack(r.sessions.Times.Validity) }

func slack(d int64) int64 { return d + d/100 }

func (r *Rank) removeSession(s *sessions.Session) {
	r.sessions.Remove(s)
	r.dropClaims(s, func(*lockClaim) bool { return true })
}
