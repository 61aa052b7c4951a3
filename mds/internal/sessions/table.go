package sessions

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/claims"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Times are the timeouts of 4.7.
type Times = sessiontable.Times

// Host connects a Table to the transports and the rest of the rank.
type Host interface {
	// Refuse sends a message to a transport that has no usable session.
	Refuse(id, tid uint64, m wire.Message)
	Hangup(id uint64)
	// Blocklist asks the monitors for a fence, and leads to Table.Blocklisted.
	Blocklist(instance wire.Instance, why string)
	// Identify sets the policy of a new session.
	Identify(s *Session, key *wire.Identity)
	// Greeting describes the file system to a new session, and returns the stamp of that.
	Greeting(s *Session) (*wire.SessionOpened, journal.Pos)
	QuietEnded()
	// BurnedInos returns the inode numbers that earlier holders of the rank may have given out.
	BurnedInos() InoRange
	// Released reports that a deleted file is no longer kept for an evicted session.
	Released(ino wire.Ino)
}

// Deps are the components that a Table uses. Requests, Caps and Locks keep what sessions hold.
type Deps struct {
	Times   Times
	Env     *env.Env
	Log     *mdlog.Log
	Updates *update.Journal
	Store   *objio.Client
	Trace   *trace.Tracer
	Host    Host

	FormerLeaseEnd int64 // until then the rank's previous holder may answer clients (LS)

	Requests interface{ Kill(*Session) }
	// All methods of Caps but Resume queue jobs of the session.
	Caps interface {
		SetStale(s *Session, stale bool)
		EndGrants(*Session)
		// Silenced follows when s has been silent for so long that its host caches nothing.
		Silenced(*Session)
		Resend(*Session)
		Shed(s *Session, m *wire.SessionResume)
		Resume(s *Session, m *wire.SessionResume, announce func(kept []wire.Ino))
		Fence(*Session)
		Void(*Session)
		DropAll(*Session)
	}
	Locks interface {
		// Delays reports whether a client that is not silent itself waits for a file lock because of s.
		Delays(s *Session) bool
		// KeepPlaces takes these requests out of their queues, whose places wait for a repetition.
		KeepPlaces(s *Session, tids []wire.Tid)
		Resumed(*Session)
		// LockedBy lists the files on which s has locks, sorted, unless they are too many or not all known.
		LockedBy(s *Session, limit int) (files []wire.Ino, unknown bool)
		DropAll(s *Session, closed journal.Pos)
	}
}

// Table is the sessions of a rank, and its output to them.
type Table struct {
	*output.Clients[*Session]
	Deps
	Absences Absences
	Marks    Marks

	byID             map[uint64]*Session
	order, fenced    []*Session
	awaited          Awaited
	fencedByID       map[uint64]*Session
	earlyOpens       []OpenRequest
	evictions        uint64
	timer, safeTimer timer.Timer
	nextScan         int64      // timer waits until then
	announced        wire.Epoch // the last barrier that all sessions were sent
	missing          []*Session
	outage           outage
	quiet            quiet
}

// NewTable returns an empty table.
func NewTable(out *output.Clients[*Session], d Deps) *Table {
	t := &Table{Clients: out, Deps: d, byID: map[uint64]*Session{}, fencedByID: map[uint64]*Session{}}
	t.Absences = Absences{t: t, ledger: claims.New()}
	t.Marks = Marks{t: t, replayed: map[uint64]int64{}}
	return t
}

// Get returns a session that is not dead, or nil.
func (t *Table) Get(id uint64) *Session { return t.byID[id] }

// All lists those sessions in the order of opening. The caller must not change the list.
func (t *Table) All() []*Session { return t.order }

// Len counts them.
func (t *Table) Len() int { return len(t.order) }

// Fenced lists the dead sessions whose kernels may still have something cached (K2).
func (t *Table) Fenced() []*Session { return t.fenced }

// Find is like Get, but also finds fenced sessions.
func (t *Table) Find(id uint64) *Session {
	if s := t.byID[id]; s != nil {
		return s
	}
	return t.fencedByID[id]
}

// Add adds a session without journaling it.
func (t *Table) Add(instance wire.Instance, host string, state sessiontable.RankState) *Session {
	now := t.Env.Now
	s := &Session{Instance: instance, Host: host, life: sessiontable.Ranks.Start(state), LastRenew: now, LastRequest: now, heardAt: now}
	t.byID[s.ID()], t.order = s, append(t.order, s)
	t.awaited.count(s, 1)
	return s
}

// remove takes a dead session out of the list.
func (t *Table) remove(s *Session) {
	if i := slices.Index(t.order, s); i >= 0 {
		t.order = slices.Delete(t.order, i, i+1)
		delete(t.byID, s.ID())
	}
}

// Records lists the sessions whose close has not been journaled, for the head of a segment.
func (t *Table) Records() (list []record.Session) {
	for _, s := range slices.Concat(t.order, t.fenced) {
		if s.State() != Closing {
			t.Env.Work(1 + s.Done.Len()/16)
			list = append(list, s.Record())
		}
	}
	return list
}

// Replay applies the opens and closes of a journal entry.
func (t *Table) Replay(opened []record.Session, closed []uint64) {
	for _, v := range opened {
		if s := t.byID[v.Instance.Nonce]; s != nil {
			s.Instance, s.Host = v.Instance, v.Host // it may have been resumed
		} else {
			s := t.Add(v.Instance, v.Host, sessiontable.Reconnecting)
			s.Done.Acknowledge(v.Oldest)
			for _, d := range v.Done {
				s.Complete(d.Tid, d.Ino)
			}
		}
	}
	for _, id := range closed {
		if s := t.byID[id]; s != nil {
			t.setLife(s, sessiontable.Ranks.Start(sessiontable.Closed))
			t.remove(s)
		}
	}
}

// Commit submits the entry of a session's request or flush. The tid joins the completed set in
// the same entry and counts for the safe watermark.
func (t *Table) Commit(e *update.Entry, s *Session, tid wire.Tid, ino wire.Ino, replyStamp journal.Pos) journal.Pos {
	if s.ID() == 0 {
		return t.Updates.Submit(e)
	}
	barrier := t.Absences.BarrierOf(t.Absences.InheritedBy(s))
	for _, dn := range e.Changed() {
		if dn.Kind() == record.Primary {
			dn.Inode().Rec.ChangedAt(barrier)
			t.Absences.noteChange(dn.Inode())
		}
	}
	e.Session, e.Oldest, e.Tid, e.Ino, e.ReplyStamp = s.ID(), s.Done.Oldest(), tid, ino, replyStamp
	pos := t.Updates.Submit(e)
	if tid != 0 {
		s.Complete(tid, ino)
		t.NoteUnsafe(s, tid, pos)
	}
	return pos
}

// SendSafe tells clients which of their updates have become durable. It waits for the end of
// client replay, which does not go by tid: a watermark could cover a request that has yet to run.
func (t *Table) SendSafe() {
	if t.Env.State == clustermap.RankClientReplay {
		return
	}
	t.AdvanceSafe(t.Env.Now)
	t.Env.Timers.Stop(&t.safeTimer)
	if t.Deadline() != 0 {
		t.Env.TickBy(&t.safeTimer, t.Deadline())
	}
}

// Fail answers a request with an error that depends on no journal entry.
func (t *Table) Fail(s *Session, tid wire.Tid, code errno.Code) {
	t.Send(s, 0, uint64(tid), &wire.Reply{Tid: tid, Errno: uint32(code)})
}

// RefuseExcess answers a request beyond a limit with EBUSY. It logs the cause at most once a minute.
func (t *Table) RefuseExcess(s *Session, tid wire.Tid, what string) {
	if t.Env.Now >= s.warnAt {
		s.warnAt = t.Env.Now + 60e9
		t.Env.Warnf("session %v (%s): too many of its %s; further ones fail with EBUSY", s.Instance, s.Host, what)
	}
	t.Fail(s, tid, errno.EBUSY)
}

// NoSession answers a message without a session. The client of a retiring rank is not evicted: it
// will see the session close, and ask another rank.
func (t *Table) NoSession(id, tid uint64) {
	if s := t.byID[id]; s == nil || s.State() != Closing || t.Env.State != clustermap.RankStopping {
		t.Host.Refuse(id, tid, &wire.Evicted{Reason: "no session"})
	}
}
