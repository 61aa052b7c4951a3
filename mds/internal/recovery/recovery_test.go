package recovery

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// fixture is a rank in reconnect with two sessions. It records the requests that it should run.
type fixture struct {
	*ranktest.Fixture
	r    *Recovery
	a, b *sessions.Session
	ran  []wire.Tid
	done func()
}

func (f *fixture) Receive(_ *sessions.Session, m *wire.Request) { f.ran = append(f.ran, m.Tid) }
func (f *fixture) Replay(_ *sessions.Session, m *wire.Request, done func()) {
	f.ran, f.done = append(f.ran, m.Tid), done
}

type (
	host struct {
		Host
		env *env.Env
	}
	others struct {
		sessions.Host
		Locks
		Access
	}
)

func (h host) Enter(s clustermap.RankState)                  { h.env.State = s }
func (host) ReleaseStopped()                                 {}
func (others) Blocklist(wire.Instance, string)               {}
func (others) Resumed(*sessions.Session)                     {}
func (others) KeepPlaces(*sessions.Session, []wire.Tid)      {}
func (others) Hangup(uint64)                                 {}
func (others) Restore()                                      {}
func (others) DropAll(*sessions.Session, journal.Pos)        {}
func (others) Delays(*sessions.Session) bool                 { return false }
func (others) MayWrite(*sessions.Session, *cache.Inode) bool { return true }
func (others) WithinScope(_ *sessions.Session, done func(subtree.Place)) func(subtree.Place) {
	return done
}

func newFixture() *fixture {
	f := &fixture{Fixture: ranktest.New(0)}
	f.Sessions.Host, f.Sessions.Locks, f.Sessions.Caps = others{}, others{}, f.Caps
	f.Sessions.Times = sessions.Times{Validity: 15e9, Revoke: 10e9}
	f.Sessions.Replay([]record.Session{
		{Instance: wire.Instance{Nonce: 1}, Done: []record.Completed{{Tid: 1}}}, {Instance: wire.Instance{Nonce: 2}}}, nil)
	f.a, f.b = f.Sessions.Get(1), f.Sessions.Get(2)
	f.r = &Recovery{Log: f.Log, Store: f.Store, Locator: f.Locator, Sessions: f.Sessions,
		Caps: f.Caps, Requests: f, Locks: others{}, Access: others{}, Host: host{env: f.Env},
		clients: map[*sessions.Session]*client{}}
	f.r.startReconnect()
	return f
}

func (f *fixture) reconnect(s *sessions.Session, held ...wire.ReconnectCap) {
	f.r.OnReconnect(s.ID(), 0, &wire.Reconnect{Last: true, Caps: held})
}

func TestUnsafeRequestsRunOneAtATimeBeforeNewOnes(t *testing.T) {
	f := newFixture()
	f.r.Hold(f.a, &wire.Request{Op: wire.OpUnlink, Tid: 4})
	for tid := range wire.Tid(3) { // the first is in the journal
		f.r.Hold(f.a, &wire.Request{Op: wire.OpUnlink, Tid: tid + 1, Flags: wire.ReqReplay})
	}
	f.reconnect(f.a)
	f.done = func() { f.reconnect(f.b) }
	for _, want := range [][]wire.Tid{nil, {2}, {2, 3}, {2, 3, 4}} {
		if !slices.Equal(f.ran, want) || f.Env.Active() != (len(want) == 3) {
			t.Fatalf("ran %v in state %v, want %v", f.ran, f.Env.State, want)
		}
		f.done()
	}
}

func TestSilentSessionIsFencedAndStartsAQuietPeriod(t *testing.T) {
	f := newFixture()
	f.reconnect(f.a)
	f.Env.Now = f.Env.Timers.Next()
	f.r.Tick()
	f.r.Continue()
	if f.b.State() != sessions.Evicting || f.Env.Active() {
		t.Fatalf("session %v, rank %v", f.b.State(), f.Env.State)
	}
	f.Sessions.Blocklisted(f.b.Instance, 1)
	f.r.Continue()
	if !f.Env.Active() || !f.a.Alive() || !f.Sessions.Quiet() {
		t.Errorf("rank %v, other session %v, quiet %v", f.Env.State, f.a.State(), f.Sessions.Quiet())
	}
}

// The server that had the rank may have had the leading monitor too. Until there is another, no client
// learns that it can reconnect.
func TestTheWindowBeginsWhenTheFSMapShowsIt(t *testing.T) {
	f := newFixture()
	f.SetRanks(1)
	f.Env.FSMap.Ranks[0] = clustermap.RankInfo{State: clustermap.RankReplay}
	f.r.startReconnect()
	pass := func(ns int64) {
		f.Env.Now += ns
		f.r.Tick()
		f.r.Continue()
	}
	pass(2 * windowMaxNs)
	f.Env.FSMap.Ranks[0] = clustermap.RankInfo{State: clustermap.RankReconnect}
	f.r.Continue()
	pass(windowIdleNs - 1)
	if f.a.Ending() || f.b.Ending() {
		t.Fatalf("before their time is over, the sessions are %v and %v", f.a.State(), f.b.State())
	}
	f.reconnect(f.a)
	pass(windowIdleNs)
	if f.a.Ending() || !f.b.Ending() {
		t.Errorf("the session that has reconnected is %v, and the silent one %v", f.a.State(), f.b.State())
	}
}

func TestDeclaredCapsNeedARangeAndMustNotConflict(t *testing.T) {
	f := newFixture()
	with, without := f.Add(f.Root, "with", record.ModeReg), f.Add(f.Root, "without", record.ModeReg)
	issuer.InitRange(with, f.a, caps.FileWr)
	const writing = caps.FileWr | caps.FileBuffer
	f.reconnect(f.a, wire.ReconnectCap{Ino: with.Ino(), Issued: writing}, wire.ReconnectCap{Ino: without.Ino(), Issued: writing})
	f.reconnect(f.b, wire.ReconnectCap{Ino: with.Ino(), Issued: caps.FileCache})
	if !with.Caps.Get(1).Issued.Has(writing) || without.Caps.Get(1).Issued != caps.Pin || !f.b.Ending() {
		t.Errorf("caps %v and %v, reader %v", with.Caps.Get(1), without.Caps.Get(1), f.b.State())
	}
}

// prober finds 100 bytes in every file.
type prober struct{ issuer.Host }

func (prober) ProbeSize(_ *cache.Inode, _ uint64, done func(uint64)) { done(100) }
func (prober) Resized(*cache.Inode, uint64)                          {}
func (prober) Released(*cache.Inode)                                 {}

// The session has no cap on the file, so its fence starts no probe.
func TestAFlushThatClientReplayDropsIsReplacedByAProbe(t *testing.T) {
	f := newFixture()
	f.Caps.Host = prober{f.Caps.Host}
	file := f.Add(f.Root, "file", record.ModeReg)
	issuer.InitRange(file, f.b, caps.FileWr)
	f.r.Hold(f.a, &wire.Request{Op: wire.OpUnlink, Tid: 2, Flags: wire.ReqReplay})
	f.r.Intercept(f.b, &wire.CapUpdate{Ino: file.Ino(), Dirty: caps.FileWr, FlushTid: 1, Replay: true})
	f.reconnect(f.a)
	f.reconnect(f.b)
	f.Sessions.Evict(f.b, "its mount has died")
	f.done()
	if !f.Env.Active() || file.Rec.Size != 100 {
		t.Errorf("rank %v, size %d", f.Env.State, file.Rec.Size)
	}
}

func (others) LockedBy(*sessions.Session, int) ([]wire.Ino, bool) { return nil, false }
func (others) BurnedInos() sessions.InoRange                      { return sessions.InoRange{} }
