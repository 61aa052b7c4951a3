package sessions_test

import (
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// host records the instances to fence. It also stands for the file locks.
type host struct {
	sessions.Host
	fence  []wire.Instance
	delays bool
}

func (h *host) Blocklist(i wire.Instance, _ string)      { h.fence = append(h.fence, i) }
func (h *host) Delays(*sessions.Session) bool            { return h.delays }
func (*host) DropAll(*sessions.Session, journal.Pos)     {}
func (*host) Identify(*sessions.Session, *wire.Identity) {}
func (*host) Resumed(*sessions.Session)                  {}
func (*host) KeepPlaces(*sessions.Session, []wire.Tid)   {}
func (*host) Hangup(uint64)                              {}
func (*host) Greeting(*sessions.Session) (*wire.SessionOpened, journal.Pos) {
	return &wire.SessionOpened{}, 0
}

func newFixture(h *host) *ranktest.Fixture {
	f := ranktest.New(0)
	f.Sessions.Host, f.Sessions.Locks, f.Sessions.Caps = h, h, f.Caps
	f.Sessions.Times = sessions.Times{Validity: 15e9, Revoke: 10e9}
	f.Sessions.Activate()
	return f
}

// tickUntil follows the timers, and returns the second in which done became true.
func tickUntil(f *ranktest.Fixture, done func() bool) int64 {
	for !done() && f.Env.Timers.Next() != 0 && f.Env.Now < 1000e9 {
		f.Env.Now = f.Env.Timers.Next()
		f.Env.Timers.Tick(f.Env.Now)
		f.Sessions.Tick()
	}
	return f.Env.Now / 1e9
}

func TestOpenAndCloseWaitForTheJournal(t *testing.T) {
	f := newFixture(&host{})
	f.Sessions.Open(sessions.OpenRequest{ID: 1, SessionOpen: &wire.SessionOpen{Instance: wire.Instance{Nonce: 1}}})
	s := f.Sessions.Get(1)
	expect := func(state sessions.State, sent, records int) {
		t.Helper()
		if s.State() != state || len(f.Sent) != sent || len(f.Sessions.Records()) != records {
			t.Fatalf("%v, want %v; sent %v, records %v", s.State(), state, f.Sent, f.Sessions.Records())
		}
		f.Flush()
	}
	expect(sessions.Opening, 0, 1)
	expect(sessions.Open, 1, 1)
	f.Sessions.Close(s, 0)
	expect(sessions.Closing, 1, 0)
	expect(sessions.Dead, 2, 0)
}

func TestSilentSessionIsEvictedSoonerIfItsLocksAreWanted(t *testing.T) {
	for delays, want := range map[bool]int64{false: 300, true: 20} {
		h := &host{delays: delays}
		f := newFixture(h)
		s := f.Client(1)
		stale := tickUntil(f, func() bool { return s.State() == sessions.Stale })
		if evicted := tickUntil(f, s.Ending); stale != 15 || evicted != want || len(h.fence) != 1 {
			t.Errorf("stale at %d, evicted at %d, want %d; fences %v", stale, evicted, want, h.fence)
		}
	}
}

func TestFencedSessionStaysJournaledUntilItsKernelHasForgotten(t *testing.T) {
	f := newFixture(&host{})
	s := f.Client(1)
	f.Caps.RootStat(s)
	f.Sessions.Evict(s, "test")
	f.Sessions.Blocklisted(s.Instance, 7)
	closed := tickUntil(f, func() bool { return len(f.Sessions.Records()) == 0 })
	if closed != 20 || f.Root.Caps.Len() != 0 || f.Store.Barrier() != 7 {
		t.Errorf("closed at %d with %d caps left, barrier %d", closed, f.Root.Caps.Len(), f.Store.Barrier())
	}
}

func (*host) LockedBy(*sessions.Session, int) ([]wire.Ino, bool) { return nil, false }
