package sessions

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// OpenRequest is a SessionOpen with what its transport knows.
type OpenRequest struct {
	*wire.SessionOpen
	ID, Tid  uint64
	Identity *wire.Identity
}

// Open opens a session once the rank is active. The reply waits for the journal (ES3), so that a
// successor knows whom to expect.
func (t *Table) Open(m OpenRequest) {
	s := t.byID[m.ID]
	switch {
	case t.Env.Blocklisted(m.Instance):
		t.Host.Refuse(m.ID, m.Tid, &wire.Evicted{Reason: ReasonFenced})
		return
	case s != nil: // the first reply was lost, and the client counts its validity from this request
		s.Features = m.Features
		if !t.on(s, sessiontable.OnRenewal) {
			return
		}
		s.LastRenew, s.LastRequest = t.Env.Now, t.Env.Now
	case m.ID == 0 || m.Instance.Nonce != m.ID:
		t.Host.Refuse(m.ID, m.Tid, &wire.Evicted{Reason: "the session's key is not its instance's nonce"})
		return
	}
	switch {
	case !t.Env.Active(), s == nil && (!t.fencePrevious(m) || !t.voidPrevious(m)):
		t.earlyOpens = append(t.earlyOpens, m)
	case s != nil:
		t.sendOpened(s, m.Tid)
	default:
		t.create(m)
	}
}

func (t *Table) create(m OpenRequest) {
	s := t.Add(m.Instance, m.Host, sessiontable.Opening)
	s.Features = m.Features
	t.Host.Identify(s, m.Identity)
	t.inherit(s, m)
	e := t.Updates.Begin()
	e.Opened = append(e.Opened, s.Record())
	t.Log.WhenDurable(t.Updates.Submit(e), func() {
		if s.State() == Opening {
			t.on(s, sessiontable.OnDurable)
			t.sendOpened(s, m.Tid)
		}
	})
}

func (t *Table) sendOpened(s *Session, tid uint64) {
	m, stamp := t.Host.Greeting(s)
	m.Wall = t.Env.Wall
	m.WallAgreed = t.Env.WallAgreed
	m.ValidityMs, m.KernelMs = uint32(t.Times.Validity/1e6), uint32(t.Times.Kernel()/1e6)
	m.Barrier = t.Store.Barrier()
	if a := t.Absences.InheritedBy(s); a != nil && a.Local {
		m.Inherited = true
		for _, done := range a.Applied {
			m.Applied = append(m.Applied, wire.AppliedRequest{Tid: done.Tid, Ino: done.Ino})
		}
	}
	t.Send(s, max(stamp, s.unmarkedAt), tid, m)
}

// Activate serves the opens that arrived before the rank was active.
func (t *Table) Activate() {
	t.SendSafe()
	t.retryOpens()
	t.checkAt(t.Env.Now)
}

func (t *Table) retryOpens() {
	if opens := t.earlyOpens; t.Env.Active() {
		t.earlyOpens = nil
		for _, m := range opens {
			t.Open(m)
		}
	}
}

// Disconnected reports that a transport has ended. The client may be alive, so its session stays
// until it misses a revoke or times out.
func (t *Table) Disconnected(id uint64) {
	if s := t.Get(id); s != nil {
		s.disconnected = true
	}
	t.earlyOpens = slices.DeleteFunc(t.earlyOpens, func(m OpenRequest) bool { return m.ID == id })
}

// Renew extends a session. The reply names the renewal, because the client counts its validity from
// when it sent that one.
func (t *Table) Renew(s *Session, m *wire.Renew) {
	s.LastRenew, s.ClockSkewMs = t.Env.Now, m.ClockSkewMs
	if m.WaitsFor != nil {
		s.NoteBlocked(m.WaitsFor.OSD, t.Env.Now)
	}
	if m.Reclaimed {
		t.Absences.End(s)
	}
	stale := s.State() == Stale
	t.on(s, sessiontable.OnRenewal)
	t.Send(s, s.unmarkedAt, 0, &wire.RenewAck{Seq: m.Seq, Barrier: t.Store.Barrier(), Stale: stale, Wall: t.Env.Wall,
		WallAgreed: t.Env.WallAgreed})
	if stale {
		t.Caps.Resend(s)
	}
}

// Close ends a session whose client has flushed everything.
func (t *Table) Close(s *Session, tid uint64) {
	s.closeTid = tid
	t.on(s, sessiontable.OnClose)
}

func (t *Table) close(s *Session) {
	t.Requests.Kill(s)
	t.Locks.DropAll(s, 0)
	t.Absences.End(s)
	t.Caps.DropAll(s)
	t.Then(s, func() { t.completeClose(s) })
}

func (t *Table) completeClose(s *Session) {
	pos := t.journalClose(s)
	t.Send(s, pos, s.closeTid, &wire.SessionClosed{})
	t.Log.WhenDurable(pos, func() {
		t.Release() // SessionClosed leaves first
		t.on(s, sessiontable.OnDurable)
		t.remove(s)
		t.Host.Hangup(s.ID())
	})
}

// journalClose lets a successor forget the session and its completed requests.
func (t *Table) journalClose(s *Session) journal.Pos {
	e := t.Updates.Begin()
	e.Closed = append(e.Closed, s.ID())
	return t.Updates.Submit(e)
}
