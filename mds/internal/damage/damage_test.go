package damage

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
)

func TestRetriesBackOffUntilTheySucceed(t *testing.T) {
	var l Ledger
	var attempts []int
	record, round := Record{Key{Ino: 7, Part: Flush}, syscall.EIO}, 0
	var retry func()
	retry = func() {
		if attempts = append(attempts, round); len(attempts) == 6 {
			l.Clear(record.Key)
		} else if l.Note(record, retry) {
			t.Error("a repeated failure counts as new")
		}
	}
	if !l.Note(record, retry) || !l.TakeNews() {
		t.Error("the first failure is not new")
	}
	for round = 1; round < 100; round++ {
		l.Round()
	}
	if want := []int{1, 3, 7, 15, 25, 35}; !slices.Equal(attempts, want) || !l.Empty() {
		t.Errorf("attempts in rounds %v, want %v; left: %v", attempts, want, l.Records())
	}
}

func TestABadEntryFailsAloneUpToALimit(t *testing.T) {
	var l Ledger
	for i := range maxEntries {
		if l.FailsOn(7, "sound") {
			t.Fatalf("a sound name fails beside %d bad ones", i)
		}
		key := Key{Ino: 7, Part: Entry, Name: fmt.Sprint(i)}
		l.Note(Record{key, syscall.EIO}, func() { l.Clear(key) })
		if !l.FailsOn(7, key.Name) || l.FailsOn(8, key.Name) {
			t.Fatalf("the failure of %v shows in the wrong place", key)
		}
	}
	if !l.FailsOn(7, "sound") {
		t.Error("the failures of one directory have no limit")
	}
	l.RetryAll()
	if l.FailsOn(7, "0") || !l.Empty() {
		t.Errorf("left after a repair: %v", l.Records())
	}
}

func TestAStuckWaitEndsOnce(t *testing.T) {
	var l Ledger
	stuck, runs := false, 0
	done := l.OrWhen(func() bool { return stuck }, func() { runs++ })
	l.EndStuckWaits()
	if runs != 0 {
		t.Fatal("it has ended without being stuck")
	}
	stuck = true
	l.EndStuckWaits()
	if runs != 1 {
		t.Fatal("it has not ended")
	}
	done()
	if runs != 1 {
		t.Error("the late read has ended it again")
	}
}
