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

func TestOnlyAConflictingLockEndsAClaim(t *testing.T) {
	for _, c := range []struct {
		theirs, ours wire.LockType
		want         bool
	}{
		{wire.LockRead, wire.LockRead, true},
		{wire.LockRead, wire.LockWrite, false},
		{wire.LockWrite, wire.LockRead, false},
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

func TestTooManyLocksEndOnlyTheClaimsThatAreNotListed(t *testing.T) {
	l := twoAbsent()
	for i := range wire.Ino(MaxUses + 1) {
		if !l.MayRelock(l.Of(2), unlisted, wire.LockWrite) {
			t.Fatalf("the claim has ended after %d files", i)
		}
		l.Apply(l.Locked(100+i, wire.LockWrite, 10))
	}
	if l.MayRelock(l.Of(2), unlisted, wire.LockWrite) || !l.MayRelock(l.Of(1), listed, wire.LockWrite) {
		t.Error("the wrong claims have ended")
	}
	if l.Locked(unlisted, wire.LockWrite, 10) != nil || len(l.All().Locks) > 0 {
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
	l.Apply(l.Locked(unlisted, wire.LockRead, 12))
	l.Apply(l.Read(unlisted, 0, 12))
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

func TestOnlyReadsOfWhatAnAbsentClientWasChangingAreNoted(t *testing.T) {
	const dir = 9
	a, l := absence(1, 10), New()
	a.Changing = []wire.Ino{listed, dir}
	l.Apply(&record.Claims{Absent: []record.Absence{a}})
	if l.Read(unlisted, 0, 10) != nil || l.Read(listed, 0, 10) == nil {
		t.Error("the wrong file is watched")
	}
	for i := range wire.Ino(MaxUses + 1) {
		if l.ReadSince(listed, 10) {
			t.Fatalf("it counts as read after %d others", i)
		}
		l.Apply(l.Read(100+i, dir, 10))
	}
	if !l.ReadSince(listed, 10) || len(l.All().Reads) > 0 {
		t.Error("reads are still noted beyond the limit")
	}
}
