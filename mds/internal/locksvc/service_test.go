package locksvc

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

type fixture struct {
	*ranktest.Fixture
	locks   *Service
	file    *cache.Inode
	a, b, c *sessions.Session
}

func newFixture() *fixture {
	f := &fixture{Fixture: ranktest.New(0)}
	f.locks = New(Deps{Pipeline: f.Pipeline, Graph: filelock.NewGraph(1, 0, 0), Released: func(*cache.Inode) {},
		WithinScope: func(_ *sessions.Session, done func(subtree.Place)) func(subtree.Place) { return done }})
	f.file, f.a, f.b, f.c = f.Add(f.Root, "f", record.ModeReg), f.Client(1), f.Client(2), f.Client(3)
	return f
}

func (f *fixture) setlk(s *sessions.Session, kind wire.LockType, wait bool) func() *wire.Reply {
	return f.Send(s, wire.Request{Op: wire.OpSetlk, Ino: f.file.Ino(), Lock: wire.FileLock{Type: kind, Wait: wait}})
}

func (f *fixture) declaration(ticket uint64, waiting bool) wire.ReconnectLock {
	return wire.ReconnectLock{Ino: f.file.Ino(), Tid: 99, Waiting: waiting, Lock: wire.FileLock{Type: wire.LockWrite, Ticket: ticket}}
}

// expect checks the holder and then the waiters.
func (f *fixture) expect(t *testing.T, want ...*sessions.Session) {
	t.Helper()
	got := f.locks.Dump(f.file)
	if !slices.EqualFunc(got, want, func(l FileLockInfo, s *sessions.Session) bool {
		return l.Client == s.Name() && l.Waiting == (s != want[0])
	}) {
		t.Fatalf("locks %+v", got)
	}
}

func TestLockPassesOverADeadWaiter(t *testing.T) {
	f := newFixture()
	f.locks.Restore()
	f.setlk(f.a, wire.LockWrite, true)
	f.setlk(f.b, wire.LockWrite, true)
	reply := f.setlk(f.c, wire.LockWrite, true)
	f.expect(t, f.a, f.b, f.c)
	f.Kill(f.b)
	f.locks.DropAll(f.a, 0)
	f.expect(t, f.c)
	f.setlk(f.c, wire.LockUnlock, false)
	if reply() == nil || f.locks.Files()+f.locks.Untold() != 0 {
		t.Errorf("reply %v, %d tables, %d untold", reply(), f.locks.Files(), f.locks.Untold())
	}
}

func TestRefusalWaitsForTheHoldersProbeOnlyOnce(t *testing.T) {
	f := newFixture()
	f.locks.Restore()
	f.a.Features = wire.ClientLockProbe
	f.setlk(f.a, wire.LockWrite, false)
	reply := f.setlk(f.b, wire.LockWrite, false)
	if reply() != nil {
		t.Fatal("refused without a probe")
	}
	f.Env.Now = f.Env.Timers.Next()
	f.locks.Tick()
	again := f.setlk(f.c, wire.LockWrite, false)
	for _, rep := range []*wire.Reply{reply(), again()} {
		if rep == nil || rep.Errno != uint32(errno.EAGAIN) {
			t.Errorf("reply %+v", rep)
		}
	}
}

func TestRestorePutsWaitersWithoutATicketLast(t *testing.T) {
	f := newFixture()
	here := subtree.Place{Inode: f.file}
	f.locks.Claim(f.a, f.declaration(0, true), here, 1)
	f.locks.Claim(f.b, f.declaration(6, true), here, 2)
	f.locks.Claim(f.c, f.declaration(5, false), here, 0)
	f.locks.Restore()
	f.Settle()
	f.expect(t, f.c, f.b, f.a)
	if f.file.Pins() != 0 {
		t.Errorf("%d pins left", f.file.Pins())
	}
}

func TestCancelDuringAnExportTakesEffectIfThatFails(t *testing.T) {
	f := newFixture()
	f.locks.Restore()
	f.setlk(f.a, wire.LockWrite, true)
	reply := f.setlk(f.b, wire.LockWrite, true)
	f.locks.Freeze(wire.RootIno, 1, 1, []*cache.Inode{f.file})
	f.locks.Cancel(f.b, f.Parked(f.b)[0].Tid)
	f.expect(t, f.a, f.b)
	f.locks.Thaw(wire.RootIno)
	f.expect(t, f.a)
	if reply() == nil || reply().Errno != uint32(errno.EINTR) {
		t.Errorf("reply %+v", reply())
	}
}

func TestImportInstallsOnlyItsOwnAttempt(t *testing.T) {
	f := newFixture()
	f.locks.Restore()
	offer, retried := &wire.Export{Ino: wire.RootIno, Attempt: 2, Lockers: []uint64{2}}, false
	f.locks.AwaitClients(offer, func() { retried = true })
	for _, s := range []*sessions.Session{f.a, f.b} {
		locks := []wire.ReconnectLock{f.declaration(s.ID(), false)}
		f.locks.OnIncoming(s, &wire.LocksComing{Dir: wire.RootIno, Attempt: s.ID(), Last: true, Locks: locks})
	}
	if !retried || f.locks.AwaitClients(offer, nil) {
		t.Fatal("the offer still waits")
	}
	f.locks.Import(wire.RootIno, 2)
	f.expect(t, f.b)
}

func TestASuccessorIsAskedToDeclareOnlyDuringTheExport(t *testing.T) {
	f := newFixture()
	f.locks.Restore()
	f.setlk(f.a, wire.LockWrite, true)
	f.locks.Freeze(wire.RootIno, 1, 1, []*cache.Inode{f.file})
	f.Flush()
	f.Sent = nil
	f.locks.Resumed(f.a)
	f.locks.Thaw(wire.RootIno)
	f.locks.Resumed(f.a)
	if len(f.Sent) != 1 || f.Sent[0].WireType() != wire.TLocksLeave {
		t.Errorf("sent %v, want one LocksLeave", f.Sent)
	}
}
