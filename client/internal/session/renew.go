package session

import (
	"maps"

	"github.com/capstan-fs/capstan/wire"
)

// Status is what renewals tell the ranks about the rest of the client.
type Status interface {
	// WaitsFor describes an overdue object operation, or returns nil.
	WaitsFor() *wire.OSDWait
	// LossesFrom returns some of the client's losses from the nth on, and the number of the next.
	LossesFrom(n uint64) (list []wire.Loss, next uint64)
}

// lossCursor is how far rank 0 has been told of the client's losses.
type lossCursor struct {
	acknowledged, sent uint64
	renewal            uint64 // that has carried those in between
}

// unreported returns the losses for the next renewal. Only one renewal with losses is on its way.
func (s *Session) unreported() (list []wire.Loss, next uint64) {
	if c := s.losses; s.Rank != 0 || s.set.Status == nil || c.sent != c.acknowledged || !s.Speaks(wire.Level5) {
		return nil, 0
	}
	return s.set.Status.LossesFrom(s.losses.acknowledged)
}

// RenewDue reports whether Renew would send a message.
func (s *Session) RenewDue() bool {
	losses, _ := s.unreported()
	return s.IsOpen() && s.Validity != 0 && (s.env.Now()-s.renewed >= s.Validity/3 || len(losses) > 0)
}

// Renew asks the rank to extend the validity, if that is due. It is called exclusively.
func (s *Session) Renew() {
	if !s.RenewDue() {
		return
	}
	s.renewed = s.env.Now()
	s.renewSeq++
	s.renewals[s.renewSeq] = s.renewed
	m := &wire.Renew{Seq: s.renewSeq, ClockSkewMs: s.Clock.skew.Milliseconds(), Reclaimed: s.set.Reclaim == nil}
	if s.set.Status != nil {
		m.WaitsFor = s.set.Status.WaitsFor()
	}
	if losses, next := s.unreported(); len(losses) > 0 {
		m.Losses = &wire.Losses{List: losses}
		s.losses.sent = next
		s.losses.renewal = m.Seq
	}
	s.Send(m)
}

func (s *Session) onRenewAck(m *wire.RenewAck) {
	s.set.RaiseBarrier(m.Barrier) // the rank also sends one unasked, after a fence
	sent, ok := s.renewals[m.Seq]
	if !ok {
		return
	}
	maps.DeleteFunc(s.renewals, func(seq uint64, _ int64) bool { return seq <= m.Seq })
	if m.Seq == s.losses.renewal {
		s.losses.acknowledged = s.losses.sent
	} else if m.Seq > s.losses.renewal { // that one has ended with its link
		s.losses.sent = s.losses.acknowledged
	}
	lapsed := m.Stale || !s.Usable()
	if lapsed {
		s.set.Cache.Lapsed(s, m.Stale)
	}
	s.extend(sent, m.Wall, m.WallAgreed)
	s.set.Wake(lapsed)
}
