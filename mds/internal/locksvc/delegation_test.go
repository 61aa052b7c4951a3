package locksvc

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func delegatingFixture() *fixture {
	f := newFixture()
	f.locks.Restore()
	f.locks.DelegateBelow = 1000
	f.a.Features = wire.ClientLockTerm
	return f
}

// series returns the reply to the last of enough read locks of a.
func (f *fixture) series() (rep *wire.Reply) {
	for range seriesGrants {
		rep = f.setlk(f.a, wire.LockRead, false)()
	}
	return rep
}

func TestOnlyASoleUserGetsADelegation(t *testing.T) {
	for obstacle, arrange := range map[string]func(*fixture){
		"none":            func(*fixture) {},
		"an older client": func(f *fixture) { f.a.Features = wire.ClientLockDelegation },
		"the limit":       func(f *fixture) { f.locks.DelegateBelow = wire.MaxDelegatedLocks },
		"a recent user":   func(f *fixture) { f.setlk(f.b, wire.LockUnlock, false) },
		"another holder": func(f *fixture) {
			f.setlk(f.b, wire.LockRead, false)
			f.Env.Now += 2 * sharedNs
		},
	} {
		f := delegatingFixture()
		arrange(f)
		if got := f.series().LocksDelegated; got != (obstacle == "none") {
			t.Errorf("obstacle %s: delegated is %v", obstacle, got)
		}
	}
}

func TestOnlyTheHoldersReturnOfThisDelegationCounts(t *testing.T) {
	f := delegatingFixture()
	ticket := f.series().Lock.Ticket
	reply := f.setlk(f.b, wire.LockWrite, false)
	f.locks.OnReturn(f.b, &wire.LocksReturn{Ino: f.file.Ino(), Ticket: ticket})
	f.locks.OnReturn(f.a, &wire.LocksReturn{Ino: f.file.Ino(), Ticket: ticket - 1})
	f.Settle()
	if reply() != nil || !f.locks.Delays(f.a) {
		t.Fatalf("the request does not wait for the holder: %+v", reply())
	}
	f.locks.OnReturn(f.a, &wire.LocksReturn{Ino: f.file.Ino(), Ticket: ticket})
	f.Settle()
	f.expect(t, f.b)
}

func TestUnusedDelegationIsRecalled(t *testing.T) {
	f := delegatingFixture()
	f.series()
	f.Env.Now += wire.LockTermNs
	f.locks.Tick()
	if last := f.Sent[len(f.Sent)-1]; last.WireType() != wire.TLocksRecall {
		t.Errorf("the last message is %+v", last)
	}
}

func (f *fixture) ask(s *sessions.Session, op wire.Op, lock wire.FileLock) func() *wire.Reply {
	return f.Send(s, wire.Request{Op: op, Ino: f.file.Ino(), Lock: lock})
}

func (f *fixture) pass(ns int64) {
	f.Env.Now += ns
	f.Tick()
	f.Settle()
}

func TestOnlyAReaderGetsASharedDelegation(t *testing.T) {
	exclusive := wire.FileLock{Type: wire.LockWrite, Start: 5, End: 5}
	for name, c := range map[string]struct {
		before func(*fixture)
		shared bool
	}{
		"a reader": {func(*fixture) {}, true},
		"an exclusive lock in the series": {func(f *fixture) {
			f.setlk(f.a, wire.LockWrite, false)
			f.setlk(f.a, wire.LockUnlock, false)
		}, false},
		"an exclusive lock before the series": {func(f *fixture) {
			f.setlk(f.a, wire.LockWrite, false)
			f.pass(2 * seriesPauseNs)
		}, true},
		"an exclusive lock that is still held": {func(f *fixture) {
			f.ask(f.a, wire.OpSetlk, exclusive)
			f.pass(2 * seriesPauseNs)
		}, false},
	} {
		f := delegatingFixture()
		c.before(f)
		rep := &wire.Reply{}
		for i := 0; i < seriesGrants && !rep.LocksDelegated; i++ {
			rep = f.setlk(f.a, wire.LockRead, false)()
		}
		if !rep.LocksDelegated || rep.SharedLocksOnly != c.shared {
			t.Errorf("%s: delegated is %v, and shared is %v", name, rep.LocksDelegated, rep.SharedLocksOnly)
		}
	}
}

func TestASilentReaderDelaysNoReader(t *testing.T) {
	f := delegatingFixture()
	f.series()
	for _, op := range []wire.Op{wire.OpGetlk, wire.OpSetlk} {
		if rep := f.ask(f.b, op, wire.FileLock{Type: wire.LockRead})(); rep == nil || rep.Errno != 0 {
			t.Errorf("%v: %+v", op, rep)
		}
	}
	if rep := f.setlk(f.b, wire.LockUnlock, false)(); rep == nil || rep.Errno != 0 {
		t.Errorf("unlock: %+v", rep)
	}
}

func TestOnlyABlockingRequestWaitsForASilentHolder(t *testing.T) {
	f := delegatingFixture()
	f.series()
	f.ask(f.b, wire.OpSetlk, wire.FileLock{Type: wire.LockRead, Flock: true})
	upgrade := f.ask(f.b, wire.OpSetlk, wire.FileLock{Type: wire.LockWrite, Flock: true})
	blocking := f.setlk(f.c, wire.LockWrite, true)
	f.pass(probeLimitNs)
	if rep := upgrade(); rep == nil || rep.Errno != uint32(errno.EAGAIN) || len(table(f.file).Held(true)) > 0 {
		t.Errorf("the upgrade got %+v, and has left %v", rep, table(f.file).Held(true))
	}
	rep := f.ask(f.b, wire.OpGetlk, wire.FileLock{Type: wire.LockWrite, Start: 9, End: 9})()
	if rep == nil || rep.Lock != (wire.FileLock{Type: wire.LockRead, End: filelock.EOF}) {
		t.Errorf("F_GETLK got %+v", rep)
	}
	if rep := blocking(); rep != nil {
		t.Errorf("the blocking request got %+v", rep)
	}
}

func TestADelegationEndsWithItsSessionBesideOtherReaders(t *testing.T) {
	f := delegatingFixture()
	f.series()
	f.setlk(f.b, wire.LockRead, false)
	if got := f.locks.Dump(f.file); len(got) != 2 || got[0].Kind != KindDelegation || got[1].Client != f.b.Name() {
		t.Errorf("the locks are %+v", got)
	}
	upgrade := f.setlk(f.b, wire.LockWrite, true)
	f.locks.DropAll(f.a, 0)
	f.Env.RunJobs()
	f.Settle()
	if rep := upgrade(); rep == nil || rep.Errno != 0 {
		t.Errorf("got %+v", rep)
	}
}

func TestADelegationBesideAnAbsentClient(t *testing.T) {
	const fence = 7
	for name, c := range map[string]struct {
		arrange   func(*fixture)
		delegated bool
	}{
		"it may claim the file": {func(*fixture) {}, false},
		"the file has changed":  {func(f *fixture) { f.file.Rec.ChangedAt(fence) }, true},
		"it is overdue":         {func(f *fixture) { f.Env.Wall.Sec = 301 }, true},
	} {
		f := delegatingFixture()
		absent := record.Absence{Instance: wire.Instance{Nonce: 9}, Fence: fence, Awaited: 300, Heir: f.b.ID(),
			Locked: []wire.Ino{f.file.Ino()}}
		claims := &record.Claims{Absent: []record.Absence{absent}}
		if err := f.Sessions.Absences.Import(&wire.Export{Claims: claims.Encode(), Barrier: fence}); err != nil {
			t.Fatal(err)
		}
		c.arrange(f)
		f.series()
		if delegated := f.locks.delegations.byFile[f.file] != nil; delegated != c.delegated {
			t.Errorf("%s: delegated is %v", name, delegated)
		}
		for _, lock := range []wire.FileLock{{Type: wire.LockWrite, Start: 9, End: 9}, {Type: wire.LockWrite, Flock: true}} {
			if f.Sessions.Absences.MayRelock(f.b, f.file, lock) == c.delegated {
				t.Errorf("%s: the claim of %+v is judged wrongly", name, lock)
			}
		}
	}
}
