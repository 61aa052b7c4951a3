package client

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// File locks of files that go from rank to rank. The rank that has the files says which (LocksLeave), and the
// other one hears from here what we hold and await there, now and whenever it comes back, until the files
// have gone there or stay for good. So whichever of the two dies, the one that owns them hears of our locks.

// leaving is files of from's that may go to another rank, with directory dir.
type leaving struct {
	dir     wire.Ino
	attempt uint64
	from    *session
	inos    []wire.Ino
}

// onLocksLeave tells the other rank, as soon as there is a session with it.
func (s *session) onLocksLeave(m *wire.LocksLeave) {
	if m.To < 0 || m.To >= wire.MaxRanks || m.To == s.num {
		return
	}
	to := s.c.sessionWith(m.To)
	to.coming = slices.DeleteFunc(to.coming, func(l *leaving) bool { return l.dir == m.Dir })
	l := &leaving{m.Dir, m.Attempt, s, m.Inos}
	for _, ino := range m.Inos {
		if in := s.c.inodes[ino]; in != nil {
			in.heardAt(s) // they came from a third rank, which has not said so yet
		}
	}
	to.coming = append(to.coming, l)
	if to.state == sessOpen {
		to.sayComing(l)
	}
}

// sayAllComing says it all to a rank with which a session begins, or begins again.
func (s *session) sayAllComing() {
	s.coming = slices.DeleteFunc(s.coming, func(l *leaving) bool {
		stays := func(ino wire.Ino) bool { in := s.c.inodes[ino]; return in != nil && in.at == l.from }
		return !slices.ContainsFunc(l.inos, stays) && len(s.waitersFrom(l)) == 0
	})
	for _, l := range s.coming {
		s.sayComing(l)
	}
}

// waitersFrom lists requests for locks on l's files that wait, or waited, at another rank: they are sent on to
// this one when that one has said so.
func (s *session) waitersFrom(l *leaving) (out []*wire.Request) {
	theirs := make(map[wire.Ino]bool, len(l.inos))
	for _, ino := range l.inos {
		theirs[ino] = true
	}
	for _, at := range s.c.sessions {
		if at == s && s.state == sessReconnecting {
			continue // declared like any other
		}
		for _, tid := range at.readTids() {
			if r := at.reads[tid].req; r.Op == wire.OpSetlk && r.Lock.Wait && r.Lock.Ticket != 0 && theirs[r.Ino] {
				out = append(out, r)
			}
		}
	}
	return out
}

// sayComing declares what we have of l's files: what is granted, and who waits at which place.
func (s *session) sayComing(l *leaving) {
	const part = 1000
	m := &wire.LocksComing{Dir: l.dir, Attempt: l.attempt}
	add := func(x wire.ReconnectLock) {
		if m.Locks = append(m.Locks, x); len(m.Locks) == part {
			s.send(0, m)
			m = &wire.LocksComing{Dir: l.dir, Attempt: l.attempt, Part: m.Part + 1}
		}
	}
	for _, ino := range l.inos {
		in := s.c.inodes[ino]
		if in == nil || in.at != l.from {
			continue
		}
		for h := range in.locks.All() {
			add(wire.ReconnectLock{Ino: ino, Lock: h})
		}
	}
	for _, r := range s.waitersFrom(l) {
		add(wire.ReconnectLock{Ino: r.Ino, Lock: r.Lock, Waiting: true})
	}
	m.Last = true
	s.send(0, m)
}
