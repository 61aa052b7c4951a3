package locksvc

import (
	"testing"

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
	if reply() != nil || f.locks.WantedSince(f.a) == 0 {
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
