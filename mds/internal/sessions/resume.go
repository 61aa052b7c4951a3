package sessions

import (
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// Resume gives a session to the next process of its mount. Unless the previous one ended cleanly it
// is fenced first, because its last writes may still be on their way to the OSDs.
func (t *Table) Resume(id uint64, m *wire.SessionResume) {
	s := t.byID[id]
	if !s.Alive() || !t.Env.Active() || t.Env.Blocklisted(m.Instance) ||
		s.Instance != m.Instance && !s.Instance.Precedes(m.Instance) {
		t.Host.Refuse(id, 0, &wire.SessionResumed{Attempt: m.Attempt})
		return
	}
	t.Locks.KeepPlaces(s, m.InFlight)
	t.Requests.Kill(s)
	fencing := s.resume != nil
	s.resume, s.LastRenew, s.LastRequest = m, t.Env.Now, t.Env.Now
	switch {
	case fencing:
	case m.Clean || s.Instance == m.Instance: // the second: its first reply was lost
		t.shedAndResume(s)
	default:
		t.Host.Blocklist(s.Instance, reasonSuccessor+" ("+s.Mount()+")")
	}
}

// shedAndResume first drops what the successor does not need, if that is too much for one step.
func (t *Table) shedAndResume(s *Session) {
	if s.Caps.Len()+s.Leases.Len() > env.TurnWork {
		t.Caps.Shed(s, s.resume)
	}
	t.Then(s, func() {
		if s.Alive() && s.resume != nil {
			t.completeResume(s)
		}
	})
}

func (t *Table) completeResume(s *Session) {
	m := s.resume
	t.Env.Infof("session %v (%s) is resumed by %v (%s)", s.Instance, s.Host, m.Instance, m.Host)
	s.resume, s.Instance, s.Host, s.Features = nil, m.Instance, m.Host, m.Features
	if s.State() == Opening { // the reply waits for the journal too
		t.on(s, sessiontable.OnDurable)
	}
	t.on(s, sessiontable.OnRenewal)
	reply := &wire.SessionResumed{Attempt: m.Attempt, Known: true}
	inFlight := SetOf(m.InFlight)
	for _, done := range s.Done.Records() {
		if inFlight[done.Tid] {
			reply.Applied = append(reply.Applied, wire.AppliedRequest{Tid: done.Tid, Ino: done.Ino})
		}
	}
	e := t.Updates.Begin()
	e.Opened = append(e.Opened, s.Record())
	// The reply waits for this entry, and so for all that the predecessor was told early: the
	// successor could not send those requests again.
	pos := t.Updates.Submit(e)
	t.Caps.Resume(s, m, func(kept []wire.Ino) {
		reply.Kept = kept
		t.Send(s, pos, 0, reply)
	})
	t.sendOpened(s, 0)
	t.Locks.Resumed(s)
}

// SetOf indexes a list of a message.
func SetOf[T comparable](list []T) map[T]bool {
	set := map[T]bool{}
	for _, v := range list {
		set[v] = true
	}
	return set
}
