// Package sessions keeps a rank's clients: their life cycle, their completed requests and the output
// to them (4.7).
//
// Package sessiontable has the states and their moves. engine.go runs that table, and the other files
// have its events and actions.
package sessions

import (
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/fairshare"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// State is where a session is in its life (4.7), as commands show it.
type State = sessiontable.Shown

const (
	Opening      = sessiontable.ShownOpening   // its open is not durable yet
	Open         = sessiontable.ShownOpen      // renewed in time
	Stale        = sessiontable.ShownStale     // not renewed within its validity
	Evicting     = sessiontable.ShownEvicting  // being fenced; its messages are ignored
	Closing      = sessiontable.ShownClosing   // its close is not durable yet
	Reconnecting = sessiontable.ShownReconnect // known from the journal
	Dead         = sessiontable.ShownDead      // closed or fenced
)

// StateNames has the name of each State.
var StateNames = sessiontable.ShownNames

// Request is a request that waits.
type Request interface{ RequestTid() wire.Tid }

// Session is one client of a rank. Instance, Host and Done are journaled.
type Session struct {
	Instance wire.Instance
	Host     string // "node:/mnt pid 12"
	Done     Completed
	Features wire.ClientFeatures
	Policy   *confine.Policy // nil: its key is unrestricted
	Key      *wire.Identity  // nil: it has none, or has not reconnected yet

	output.Outbox
	Parked []Request // unordered
	Caps   caps.List
	Leases Leases
	Inos   InoRange // for asynchronous creates

	Updates, Loads fairshare.Account // its recent additions to the journal, and to the cache

	LastRenew, LastRequest int64
	ClockSkewMs            int64 // as its last renewal said
	Released               int   // counts the caps that it has released
	Borrows                bool  // it has a loan, and so may have caps without a record
	Backlogged             bool  // its messages wait behind an asynchronous request

	life    sessiontable.Rank
	jobs    jobs
	warnAt  int64               // see RefuseExcess
	resume  *wire.SessionResume // waits for the fence of Instance
	blocked Blocked

	heardAt   int64 // its last message
	excusedAt int64 // see Table.excuseOutage
	wanted    bool  // see Table.Want

	disconnected bool        // its transport has ended, and no message has come since
	unmarkedAt   journal.Pos // no renewal is acknowledged before the end of its mark is durable
	termEnd      int64       // see Table.BeginLockTerm

	evictReason string
	fence       wire.Epoch  // of the map that has blocklisted the client
	closedAt    journal.Pos // of the entry that has closed it; 0: the journal may list it
	closeTid    uint64      // of its SessionClose
	unrecovered bool        // evicted during a failover: its locks and its last requests are not known
	untracked   bool        // see Absences.untracked
	older       olderReclaim
	previous    wire.Instance // its client's evicted session, while that is being reclaimed
}

func (s *Session) row() *sessiontable.RankRow { return sessiontable.Ranks.Row(s.life) }

// Blocked is a client's last report that an OSD does not answer it.
type Blocked struct {
	OSD wire.OSDID
	At  int64 // 0: there was none
}

// Blocked returns that report.
func (s *Session) Blocked() Blocked { return s.blocked }

// NoteBlocked records one.
func (s *Session) NoteBlocked(osd wire.OSDID, now int64) { s.blocked = Blocked{osd, now} }

// Internal returns a session for the rank's own requests. Nothing is sent to it.
func Internal() *Session { return &Session{life: sessiontable.Ranks.Start(sessiontable.Closed)} }

// ID returns the nonce of the client's instance; 0 for nil and for the rank itself.
func (s *Session) ID() uint64 {
	if s == nil {
		return 0
	}
	return s.Instance.Nonce
}

func (s *Session) Name() string        { return s.Instance.String() }
func (s *Session) State() State        { return s.row().Shown }
func (s *Session) EvictReason() string { return s.evictReason }

// Alive reports whether s exists and may be sent caps and replies.
func (s *Session) Alive() bool { return s != nil && s.row().Serves }

// MayCache reports whether the host of s may show something without asking. If not, the rank takes read
// caps and leases back without an answer (K2).
func (s *Session) MayCache() bool { return s.life.Caches != sessiontable.CachesNothing }

// Hurries reports whether the client says when it waits for the journal.
func (s *Session) Hurries() bool { return s.Features&wire.ClientAwaitingSafe != 0 }

// Closed reports whether s has been closed or fenced.
func (s *Session) Closed() bool { return s.State() == Closing || s.State() == Dead }

// Ending reports whether the messages of s are ignored.
func (s *Session) Ending() bool { return !s.row().Hears }

// Accepts implements output.Session.
func (s *Session) Accepts(m wire.Message) bool {
	return s.State() != Dead && (s.State() != Evicting || m.WireType() == wire.TEvicted)
}

// Unblocked implements output.Session.
func (s *Session) Unblocked() bool { return s.State() == Open && len(s.Parked) == 0 }

// Complete records that a request or flush took effect.
func (s *Session) Complete(tid wire.Tid, ino wire.Ino) {
	s.Done.Add(record.Completed{Tid: tid, Ino: ino}, s.OldestUnfinished)
}

// OldestUnfinished reports whether the client cannot acknowledge its oldest request yet.
func (s *Session) OldestUnfinished() bool {
	oldest := s.Done.Oldest()
	return s.Queued() > 0 || s.UnsafeUpTo(oldest) ||
		slices.ContainsFunc(s.Parked, func(q Request) bool { return q.RequestTid() <= oldest })
}

// Record returns what the journal keeps of s.
func (s *Session) Record() record.Session {
	return record.Session{Instance: s.Instance, Host: s.Host, Oldest: s.Done.Oldest(), Done: s.Done.Records()}
}

const pidMark = " pid "

// Mount returns the client's host and mount point.
func (s *Session) Mount() string {
	if i := strings.LastIndex(s.Host, pidMark); i >= 0 {
		return s.Host[:i]
	}
	return s.Host
}

// PID returns the client's process id, or 0 if it gave none.
func (s *Session) PID() uint32 {
	n, err := strconv.ParseUint(strings.TrimPrefix(s.Host[len(s.Mount()):], pidMark), 10, 32)
	if err != nil {
		return 0
	}
	return uint32(n)
}

// Leases lists the dentry leases of a session, oldest first.
type Leases struct {
	chain.List[cache.Lease, *cache.Lease]
	Revoking int
}

// Oldest returns the first lease that is not being revoked, or nil. It moves the ones that it skips
// to the end, so that a slow client does not make every call slower.
func (l *Leases) Oldest() *cache.Lease {
	for range l.Len() {
		x := l.First()
		if x.RevokedAt == 0 {
			return x
		}
		l.Remove(x)
		l.Add(x)
	}
	return nil
}
