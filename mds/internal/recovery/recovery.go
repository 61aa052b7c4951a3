// Package recovery takes a rank from its start to the active state (section 6).
//
//	replay         read the journal and the system directories, finish truncations
//	resolve        learn from other ranks how prepared transactions ended
//	reconnect      clients declare their caps and file locks; silent ones are fenced
//	rejoin         choose lock states that fit those caps, recover the sizes of dead writers' files
//	client replay  run again the updates that had only an early reply, one at a time
//
// The FSMap shows resolve as part of replay, and rejoin as part of reconnect.
package recovery

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Host stands for the other components that have state to recover.
type Host interface {
	// Restore applies the journal's records of subtrees, transactions and statistics.
	Restore(t *record.Tables) error
	// Replayed follows the last entry.
	Replayed()
	// OpenJournal begins the first segment of this incarnation.
	OpenJournal()
	// FinishTruncations and Resolve call done when their work has ended.
	FinishTruncations(done func())
	Resolve(done func())
	// Enter changes the rank's state.
	Enter(state clustermap.RankState)
	// ReleaseStopped ends waits for ranks that have stopped.
	ReleaseStopped()
	// Stop flushes everything and stops the rank.
	Stop()
}

// Requests is the request pipeline.
type Requests interface {
	Receive(s *sessions.Session, m *wire.Request)
	// Replay calls done when the request has ended, unless its session ends first.
	Replay(s *sessions.Session, m *wire.Request, done func())
	AnswerCompleted(s *sessions.Session, m *wire.Request, ino wire.Ino)
}

// Locks is the file lock service.
type Locks interface {
	// Claim takes a declared lock. A waiter asked for it at the given time.
	Claim(s *sessions.Session, l wire.ReconnectLock, at subtree.Place, asked int64)
	DropClaims(s *sessions.Session)
	// Restore installs the claims and starts granting.
	Restore()
}

// Access checks the claims of restricted keys.
type Access interface {
	// WithinScope wraps done so that an inode outside the key's path appears missing.
	WithinScope(s *sessions.Session, done func(subtree.Place)) func(subtree.Place)
	MayWrite(s *sessions.Session, in *cache.Inode) bool
	MayReplayFlush(s *sessions.Session, in *cache.Inode) bool
}

// Recovery is ready to Start once its exported fields are set.
type Recovery struct {
	ReplayAudit func(*record.Entry) error // may be nil

	*subtree.Locator
	Log      *mdlog.Log
	Updates  *update.Journal
	Store    *objio.Client
	Inos     *inonum.Table
	Sessions *sessions.Table
	Caps     *issuer.Caps
	Requests Requests
	Locks    Locks
	Access   Access
	Host     Host
	Decode   func([]byte) (record.Entry, error)
	Stray    func(*cache.Inode) // considers an inode for purging

	Instance wire.Instance
	Rejected clustermap.Rejection // no session of the journal may reconnect if this is set
	// With FlushOnly the rank writes the journal to the dirfrags and stops. It reads no directory, so
	// damage there cannot hinder it. Sessions stay in the journal. No inode number below InoFloor is
	// allocated afterwards.
	FlushOnly bool
	InoFloor  wire.Ino
	// After standby replay, Followed has the starts of the segments, and the cache has the entries up
	// to Applied.
	Followed   []journal.Mark
	Applied    journal.Pos
	GrantBatch int // see regrant.go

	restored bool // a segment head has been applied
	regrants regrants

	clients map[*sessions.Session]*client // nil unless recovery is running
	inbox   inbox
	held    []heldRequest // new requests
	window  window

	replaying bool              // Continue is on the stack
	waitsFor  *sessions.Session // its replayed request has not ended
}

// Start begins with the replay of the journal.
func (r *Recovery) Start() { r.StartAfter(func(next func()) { next() }) }

// StartAfter is Start with something to read before the journal.
func (r *Recovery) StartAfter(read func(next func())) {
	must.Holdf(!r.Running() && !r.Log.Writable(), "rank started twice")
	r.clients = map[*sessions.Session]*client{}
	r.Host.Enter(clustermap.RankReplay)
	read(func() { r.Log.Resume(applier{r}, r.Followed) })
}

// Running reports whether the rank has started and has not been active yet.
func (r *Recovery) Running() bool { return r.clients != nil }

func (r *Recovery) activate() {
	clients, held := r.clients, r.held
	r.clients, r.held = nil, nil
	r.Host.Enter(clustermap.RankActive)
	r.Env.StepSoon()
	r.Log.ExpireSoon()
	for _, s := range r.Sessions.All() {
		for _, ino := range slices.Sorted(maps.Keys(clients[s].missing)) {
			r.Env.Work(1)
			r.Env.Warnf("session %v: cap on %v cannot be placed", s.Instance, ino)
			r.Caps.Reject(s, ino)
		}
	}
	r.Caps.Activate()
	r.Cache.EndRecovery()
	r.regrantBatch()
	r.Locks.Restore() // only now, because client replay may have created their files
	r.Host.ReleaseStopped()
	r.receiveHeld(held)
	r.Sessions.Activate()
}
