package output

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

type durableAt journal.Pos

func (d *durableAt) Durable() journal.Pos { return journal.Pos(*d) }

type session struct {
	Outbox
	closed bool
	got    []wire.Tid
}

func (s *session) Accepts(wire.Message) bool { return !s.closed }
func (s *session) Unblocked() bool           { return true }

func (s *session) expect(t *testing.T, want ...wire.Tid) {
	t.Helper()
	if !slices.Equal(s.got, want) {
		t.Fatalf("got %v, want %v", s.got, want)
	}
	s.got = nil
}

func setup(delayNs int64) (*durableAt, *Clients[*session], *session) {
	log := new(durableAt)
	deliver := func(s *session, m Message) { s.got = append(s.got, m.Body.(*wire.Safe).Tid) }
	return log, NewClients(log, delayNs, deliver), &session{}
}

// A message without a stamp, such as a revoke, passes no held message of its session (ES3, ES4).
func TestOneFifoPerSession(t *testing.T) {
	log, c, s := setup(0)
	other, closed := &session{}, &session{closed: true}
	c.Send(s, 1000, 0, &wire.Safe{Tid: 1})
	for _, to := range []*session{s, other, closed} {
		c.Send(to, 0, 0, &wire.Safe{Tid: 2})
	}
	c.Send(s, 500, 0, &wire.Safe{Tid: 3})
	*log = 999
	c.Release()
	s.expect(t)
	other.expect(t, 2)
	closed.expect(t)
	*log = 1000
	c.Release()
	s.expect(t, 1, 2, 3)
}

func TestWatermarkStaysBelowUnsafeTidsAndIsRepeated(t *testing.T) {
	log, c, s := setup(0)
	c.NoteUnsafe(s, 5, 10)
	c.NoteUnsafe(s, 3, 20)
	*log = 10
	c.AdvanceSafe(1)
	*log = 20
	c.AdvanceSafe(1)
	s.expect(t, 2, 5)
	c.NoteUnsafe(s, 4, 20)
	c.AdvanceSafe(1)
	s.expect(t, 5)
}

func TestWatermarkOfABusySessionWaitsForAReply(t *testing.T) {
	_, c, s := setup(100)
	commit := func(tid wire.Tid) {
		c.NoteUnsafe(s, tid-1, 0)
		c.NoteUnsafe(s, tid, 0)
		c.AdvanceSafe(1)
	}
	commit(2)
	var rep wire.Reply
	s.Piggyback(&rep, 1, false)
	if rep.Safe != 2 {
		t.Fatalf("the reply carries %d", rep.Safe)
	}
	commit(4)
	c.SendDelayed(100)
	s.expect(t)
	c.SendDelayed(c.Deadline())
	s.expect(t, 4)
	s.Piggyback(&rep, 1, true)
	commit(6)
	s.expect(t, 6) // no reply is due to an asynchronous client
}

func TestPeersHaveSeparateQueues(t *testing.T) {
	var log durableAt
	var got []wire.Rank
	p := NewPeers(&log, func(to wire.Rank, _ wire.Message) { got = append(got, to) })
	p.Send(1, 10, nil)
	p.Send(1, 0, nil)
	p.Send(2, 10, nil)
	p.Send(3, 0, nil)
	p.Discard(2)
	log = 10
	p.Release()
	if !slices.Equal(got, []wire.Rank{3, 1, 1}) || p.Waiting() {
		t.Errorf("sent to %v", got)
	}
}
