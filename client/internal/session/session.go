package session

import (
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/wire"
)

// Features are announced to every rank.
const Features = wire.ClientPause | wire.ClientLockProbe | wire.ClientAtimeNotice | wire.ClientQuota |
	wire.ClientStriping | wire.ClientInline | wire.ClientAwaitingSafe | wire.ClientUsage | wire.ClientVacate | wire.ClientSnapshots |
	wire.ClientOwners | wire.ClientLockTerm | wire.ClientLoans | wire.ClientLoanZones | wire.ClientChanges |
	wire.ClientSquashedAsync | wire.ClientRepeatsReads | wire.ClientChecksChown

// Session is the one with a rank.
type Session struct {
	Rank wire.Rank
	Caps atomic.Int64 // inodes with a cap from the rank
	set  *Set
	env  *op.Env

	// Only an exclusive operation changes these.
	Holder   wire.Instance // the daemon of the link
	LinkGen  uint64        // tells messages of an earlier link from those of this one
	Valid    int64         // caps may be used until then
	Validity int64         // ns that a renewal is good for
	Mismatch error         // the rank is incompatible
	Changed  op.Event
	Clock    Clock
	state    sessiontable.ClientState
	link     Link // changed under mu too
	life     uint64
	previous wire.Instance // that was evicted
	openSent int64
	gaps     uint64 // counts the times that Valid was extended too late
	renewSeq uint64
	renewed  int64
	renewals map[uint64]int64 // when each was sent
	losses   lossCursor
	loan     linkLoan

	queued    atomic.Bool
	lingering atomic.Int32 // asynchronous requests and inline flushes that wait for others

	mu lock.Leaf
	outbox
	inFlight
}

// KernelTimeout is the longest one that may rest on the session's caps.
func (s *Session) KernelTimeout(now int64) int64 { return min(s.set.KernelLimit(), s.Valid-now) }

// Gone reports whether the map says that the rank should not exist.
func (s *Session) Gone() bool {
	_, _, state := s.set.Net.Rank(s.Rank)
	return s.Rank > 0 && state == clustermap.RankNone
}

// Understands reports whether the rank behind the link knows a message.
func (s *Session) Understands(t wire.Type) bool { return s.Speaks(t.Level()) }

// Speaks reports whether it has a level of the protocol.
func (s *Session) Speaks(level wire.Level) bool {
	l, ok := s.link.(NetLink)
	return ok && l.Level() >= level
}

func (s *Session) save() {
	switch state := s.env.State; {
	case state == nil:
	case s.Known():
		state.Sessions[s.Rank] = mountstate.SessionOpen
	case s.row().Link:
		state.Sessions[s.Rank] = mountstate.SessionRequested
	default:
		state.Sessions[s.Rank] = mountstate.NoSession
	}
}

// Handle applies one message, in the order of the session.
func (s *Session) Handle(o *op.Op, m wire.Message) {
	if r := s.set.Resumer; r != nil {
		r.Receive(s, m)
		return
	}
	switch m := m.(type) {
	case *wire.Reply:
		s.onReply(o, m)
	case *wire.Safe:
		s.onSafe(o, m.Tid)
	case *wire.RenewAck:
		s.onRenewAck(m)
	case *wire.SessionOpened:
		s.onOpened(o, m)
	case *wire.Reconnected:
		s.onReconnected(o, m)
	case *wire.SessionClosed:
		if !s.set.Closing && s.Rank > 0 {
			s.leave(o)
		}
		s.on(sessiontable.OnClosed)
		s.save()
		s.Changed.Wake()
	case *wire.Evicted:
		s.env.Log.Error().Int32("rank", int32(s.Rank)).Str("reason", m.Reason).Stringer("instance", s.set.Instance).
			Msg("this client was evicted: it starts anew")
		s.on(sessiontable.OnEvicted)
		s.Changed.Wake()
	default:
		s.set.Cache.Message(o, s, m)
	}
}

// concernsFewInodes reports whether a message is handled under the locks of the inodes that it names.
func (s *Session) concernsFewInodes(m wire.Message) bool {
	if s.set.Reclaim != nil || s.set.Resumer != nil {
		return false
	}
	switch m := m.(type) {
	case *wire.Reply: // ESTALE may send the request elsewhere
		return m.Errno != uint32(syscall.ESTALE) && m.Quota == nil
	case *wire.Safe, *wire.CapGrant, *wire.LeaseRevoke, *wire.AtimeNotice, *wire.LocksRecall:
		return true
	}
	return false
}

func (s *Session) onOpened(o *op.Op, m *wire.SessionOpened) {
	if !s.on(sessiontable.OnOpened) {
		return
	}
	s.Holder, s.previous = m.RankInstance, wire.Instance{}
	s.save()
	s.Validity, s.renewed = int64(m.ValidityMs)*int64(time.Millisecond), s.openSent
	s.extend(s.openSent, m.Wall, m.WallAgreed)
	s.set.kernelLimit.Store(int64(m.KernelMs) * int64(time.Millisecond))
	s.set.RaiseBarrier(m.Barrier)
	s.set.Cache.Opened(s, m)
	s.resend(o, 0)
	s.ready()
}

func (s *Session) onReconnected(o *op.Op, m *wire.Reconnected) {
	s.set.RaiseBarrier(m.Barrier)
	if !m.Known && s.set.Closing { // only the reply to the close was lost
		s.Handle(o, &wire.SessionClosed{})
		return
	}
	if !m.Known {
		s.env.Log.Warn().Int32("rank", int32(s.Rank)).Stringer("with", m.RankInstance).
			Msg("the rank does not know this session any more")
		s.on(sessiontable.OnEvicted)
		s.Changed.Wake()
		return
	}
	if !s.on(sessiontable.OnReconnected) {
		return
	}
	s.Holder, s.renewed = m.RankInstance, 0
	s.Renew()
	s.resend(o, wire.ReqRetry)
	s.set.Cache.Reconnected(s)
	s.ready()
}

func (s *Session) ready() {
	if s.set.Closing { // it has opened only after the others were closed
		s.Send(&wire.SessionClose{})
	}
	s.set.Wake(true)
}

// extend counts the validity from when the acknowledged message was sent, not from its reply.
func (s *Session) extend(sent int64, wall wire.Time, agreed bool) {
	if s.env.Now() >= s.Valid {
		s.gaps++
	}
	s.Valid = max(s.Valid, sent+s.Validity)
	s.Clock.observe(wall, sent, s.env.Now())
	if s.Rank == 0 {
		s.env.NoteRankTime(s.Clock.reading, agreed)
	}
}

// patience is how many validities a retiring rank waits for a client that it has evicted, less a margin.
const patience = 18

// missedStop ends the session with a rank that has stopped without closing it. After a long silence the
// rank may have evicted the client instead, and nothing that is in flight may count as durable.
func (s *Session) missedStop(o *op.Op) {
	if s.Known() && s.Validity != 0 && s.env.Now() > s.Valid+patience*s.Validity {
		s.set.Cache.Evicted(o, true)
	}
	s.leave(o)
}

// leave ends the session with a rank that has stopped for good. That rank owned nothing any more, and
// its last journal entry came after all requests of the session: what it has answered is durable.
func (s *Session) leave(o *op.Op) {
	if !s.Known() && len(s.kept)+len(s.reads) == 0 {
		return
	}
	s.on(sessiontable.OnClosed)
	s.Valid, s.releases = 0, nil
	s.save()
	var unanswered []*Call
	for _, e := range slices.Clone(s.kept) {
		if cl := s.TakeBack(e.Tid); cl != nil {
			unanswered = append(unanswered, cl)
		}
	}
	unanswered = append(unanswered, s.Reads()...)
	clear(s.reads)
	s.set.Cache.Stopped(s, unanswered)
	s.onSafe(o, s.lastTid)
	s.set.Wake(true)
}

// Clock is what a session knows of its rank's wall clock.
type Clock struct {
	reading  time.Time // zero: the rank is older than version 0.3.0
	received int64
	skew     time.Duration
}

// observe takes a reading that the rank made between sent and received. The skew is the least by
// which this host's clock can be ahead, so a slow reply shows none.
func (k *Clock) observe(wall wire.Time, sent, received int64) {
	if wall == (wire.Time{}) {
		*k = Clock{}
		return
	}
	k.reading, k.received = time.Unix(wall.Sec, int64(wall.Nsec)), received
	if k.skew = time.Since(k.reading); k.skew > 0 {
		k.skew = max(0, k.skew-time.Duration(received-sent))
	}
}

// At returns the rank's time, or an earlier one, if the rank reports it.
func (k *Clock) At(now int64) (time.Time, bool) {
	if k.reading.IsZero() {
		return time.Time{}, false
	}
	return k.reading.Add(time.Duration(now - k.received)), true
}
