package claims

import (
	"reflect"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

const listed, unlisted = wire.Ino(1), wire.Ino(2)

func absence(session uint64, fence wire.Epoch) record.Absence {
	return record.Absence{Instance: wire.Instance{Nonce: session}, Fence: fence, Local: true, Awaited: 300}
}

// twoAbsent has session 1, whose locks are known, and session 2, whose locks are not.
func twoAbsent() *Ledger {
	known, late := absence(1, 10), absence(2, 10)
	known.Locked = []wire.Ino{listed}
	late.Unknown = true
	l := New()
	l.Apply(&record.Claims{Absent: []record.Absence{known, late}})
	return l
}

func shared(start, end uint64) wire.FileLock {
	return wire.FileLock{Type: wire.LockRead, Start: start, End: end}
}

func exclusive(start, end uint64) wire.FileLock {
	return wire.FileLock{Type: wire.LockWrite, Start: start, End: end}
}

var flock = wire.FileLock{Type: wire.LockWrite, Flock: true}

func TestOnlyAConflictingLockEndsAClaim(t *testing.T) {
	for _, c := range []struct {
		theirs, ours wire.FileLock
		want         bool
	}{
		{shared(0, 9), shared(0, 9), true},
		{shared(0, 9), exclusive(9, 20), false},
		{exclusive(9, 20), shared(0, 9), false},
		{exclusive(0, 9), exclusive(10, 20), true},
		{exclusive(10, 20), exclusive(0, 9), true},
		{flock, exclusive(0, 9), true},
		{exclusive(0, 9), flock, true},
		{flock, flock, false},
	} {
		l := twoAbsent()
		l.Apply(l.Locked(listed, c.theirs, 10))
		if got := l.MayRelock(l.Of(1), listed, c.ours); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
		if again := l.Locked(listed, c.theirs, 11); again != nil {
			t.Errorf("%+v: a second lock is journaled too", c)
		}
	}
}

func TestALaterEvictionIsNotChargedWithEarlierLocks(t *testing.T) {
	l, later := twoAbsent(), absence(3, 20)
	later.Locked = []wire.Ino{listed}
	l.Apply(l.Locked(listed, exclusive(0, 9), 10))
	l.Apply(&record.Claims{Absent: []record.Absence{later}})
	l.Apply(l.Locked(listed, exclusive(0, 4), 20))
	if l.MayRelock(l.Of(3), listed, shared(4, 4)) || !l.MayRelock(l.Of(3), listed, shared(5, 5)) {
		t.Error("the later session has the wrong claims")
	}
	if l.MayRelock(l.Of(1), listed, shared(5, 5)) {
		t.Error("the earlier lock is forgotten")
	}
}

func TestLocksBeyondTheLimitCountForTheWholeFile(t *testing.T) {
	l := twoAbsent()
	for i := range uint64(maxFileRanges + 1) {
		if !l.MayRelock(l.Of(1), listed, exclusive(0, 0)) {
			t.Fatalf("the claim has ended after %d ranges", i)
		}
		l.Apply(l.Locked(listed, shared(i+1, i+1), 10))
	}
	if l.MayRelock(l.Of(1), listed, exclusive(maxFileRanges+1, 999)) || !l.MayRelock(l.Of(1), listed, shared(0, 999)) {
		t.Error("the wrong claims have ended")
	}
	if l.Locked(listed, shared(999, 999), 10) != nil {
		t.Error("shared locks are still journaled")
	}
	l.Apply(&record.Claims{Ended: []uint64{1, 2}})
	if l.ranges != 0 {
		t.Errorf("%d ranges are still counted", l.ranges)
	}
}

func TestTooManyLocksEndOnlyTheClaimsThatAreNotListed(t *testing.T) {
	l := twoAbsent()
	for i := range wire.Ino(MaxUses + 1) {
		if !l.MayRelock(l.Of(2), unlisted, flock) {
			t.Fatalf("the claim has ended after %d files", i)
		}
		l.Apply(l.Locked(100+i, flock, 10))
	}
	if l.MayRelock(l.Of(2), unlisted, flock) || !l.MayRelock(l.Of(1), listed, flock) {
		t.Error("the wrong claims have ended")
	}
	if l.Locked(unlisted, flock, 10) != nil || len(l.All().Locks) > 0 {
		t.Error("locks are still noted")
	}
}

func TestAnotherRankCannotBringAnExpiredAbsenceBack(t *testing.T) {
	l := twoAbsent()
	copied := l.ForExport(func(wire.Ino) bool { return true })
	if l.Expired(lifeSeconds) != nil {
		t.Fatal("it expires early")
	}
	l.Apply(l.Expired(2 * lifeSeconds))
	l.Apply(copied)
	if l.Stands(l.Of(1)) {
		t.Error("it stands again")
	}
}

func TestTheOldestAbsencesEndFirst(t *testing.T) {
	var all record.Claims
	for i := range uint64(MaxAbsences + 2) {
		all.Absent = append(all.Absent, absence(i+1, wire.Epoch(i+1)))
	}
	l := New()
	l.Apply(&all)
	if got := l.Expired(0).Ended; !slices.Equal(got, []uint64{1, 2}) {
		t.Errorf("ended %v", got)
	}
}

func TestASegmentHeadRestoresTheLedger(t *testing.T) {
	l, replayed := twoAbsent(), New()
	l.Apply(l.Locked(unlisted, shared(3, 4), 12))
	l.Apply(l.Keep(7, 1, 0))
	head, err := record.ClaimsAmong([]record.Transaction{{ID: 5}, l.All().Row()})
	if err != nil {
		t.Fatal(err)
	}
	replayed.Apply(head[0])
	if !reflect.DeepEqual(replayed, l) {
		t.Errorf("%+v has become %+v", l.All(), replayed.All())
	}
	if early, due := replayed.Release(299), replayed.Release(300); early != nil || !slices.Equal(due, []wire.Ino{7}) {
		t.Errorf("released %v, and then %v", early, due)
	}
}

func TestUnlistedClaimsEndWhenTheirClientIsNoLongerAwaited(t *testing.T) {
	l, younger := twoAbsent(), absence(3, 20)
	younger.Unknown, younger.Awaited = true, 400
	l.Apply(&record.Claims{Absent: []record.Absence{younger}})
	if l.Overdue(299) != nil {
		t.Fatal("a claim ends early")
	}
	l.Apply(l.Overdue(300))
	if l.MayRelock(l.Of(2), unlisted, flock) || !l.MayRelock(l.Of(3), unlisted, flock) {
		t.Error("the wrong claims have ended")
	}
	l.Apply(l.Overdue(400))
	if l.Overdue(401) != nil || l.Locked(unlisted, flock, 20) != nil {
		t.Error("a lock still waits for the journal")
	}
	if !l.MayRelock(l.Of(1), listed, flock) || !l.Stands(l.Of(2)) {
		t.Error("a listed lock or the claim of data has ended too")
	}
}

func TestAnOlderRankCountsEveryFileAsRead(t *testing.T) {
	if floor := twoAbsent().All().ReadFloor; floor != 10 {
		t.Errorf("the floor is %d", floor)
	}
}

func TestLockedSinceConcernsTheFilesThatAClientMayHaveLocked(t *testing.T) {
	l := twoAbsent()
	expect := func(known, unknown bool) {
		t.Helper()
		if l.LockedSince(l.Of(1)) != known || l.LockedSince(l.Of(2)) != unknown {
			t.Errorf("want %v and %v", known, unknown)
		}
	}
	expect(false, false)
	l.Apply(l.Locked(unlisted, flock, 10))
	expect(false, true)
	l.Apply(l.Locked(listed, flock, 10))
	expect(true, true)
}
