package heldlocks

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func newMirror(t *testing.T) Mirror {
	t.Helper()
	state, err := mountstate.New()
	if err != nil {
		t.Fatal(err)
	}
	return Mirror{Table: &state.Locks, Ino: 7}
}

func ranged(kind wire.LockType, start, end uint64) wire.FileLock {
	return wire.FileLock{Type: kind, Owner: 1, Start: start, End: end}
}

// want checks the set and its mirror.
func want(t *testing.T, s *Set, m Mirror, locks ...wire.FileLock) {
	t.Helper()
	if got := slices.Collect(s.All()); !slices.Equal(got, locks) {
		t.Fatalf("got %v, want %v", got, locks)
	}
	records := m.Table.All()
	for _, l := range locks {
		if !slices.ContainsFunc(records, func(r *mountstate.Lock) bool { return *r == Record(m.Ino, &l) }) {
			t.Fatalf("%v has no record", l)
		}
	}
	isWrite := func(l wire.FileLock) bool { return l.Type == wire.LockWrite }
	if len(records) != len(locks) || s.Empty() != (len(locks) == 0) || s.HasWriteLock() != slices.ContainsFunc(locks, isWrite) {
		t.Fatalf("%d records, empty %v, write lock %v for %v", len(records), s.Empty(), s.HasWriteLock(), locks)
	}
}

func TestSetAgreesWithATypeForEachByte(t *testing.T) {
	const owners, size = 3, 24
	var model [owners][size]wire.LockType
	s, m, random := &Set{}, newMirror(t), rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		start := random.Uint64N(size)
		l := ranged(wire.LockType(random.IntN(3)), start, min(size-1, start+random.Uint64N(8)))
		l.Owner = random.Uint64N(owners)
		before := slices.Collect(s.All())
		had := model[l.Owner][l.Start : l.End+1]
		covered := !slices.Contains(had, wire.LockUnlock)
		twoSteps := l.Type == wire.LockRead && !covered && slices.Contains(had, wire.LockWrite)
		if s.Covers(l) != covered || s.NeedsTwoSteps(l) != twoSteps {
			t.Fatalf("%v over %v: covered %v, two steps %v", l, before, s.Covers(l), s.NeedsTwoSteps(l))
		}
		refused := random.IntN(4) == 0
		s.Settle(m, s.Weaken(m, l), refused)
		if refused {
			want(t, s, m, before...)
			continue
		}
		s.Grant(m, l)
		for i := l.Start; i <= l.End; i++ {
			model[l.Owner][i] = l.Type
		}

		var runs []wire.FileLock
		for owner, bytes := range model {
			first := len(runs)
			for i, kind := range bytes {
				switch {
				case kind == wire.LockUnlock:
				case i > 0 && bytes[i-1] == kind:
					runs[len(runs)-1].End++
				default:
					runs = append(runs, wire.FileLock{Type: kind, Owner: uint64(owner), Start: uint64(i), End: uint64(i)})
				}
			}
			if s.HasOwner(uint64(owner), false) != (len(runs) > first) || s.HasOwner(uint64(owner), true) {
				t.Fatalf("HasOwner(%d) is wrong for %v", owner, runs)
			}
		}
		want(t, s, m, runs...)
	}
}

func TestConvertedFlockIsDroppedUntilGranted(t *testing.T) {
	s, m, bytes := &Set{}, newMirror(t), ranged(wire.LockRead, 0, 9)
	shared := wire.FileLock{Type: wire.LockRead, Flock: true, Owner: 1, End: 1<<63 - 1}
	exclusive := shared
	exclusive.Type = wire.LockWrite
	s.Grant(m, shared)
	s.Grant(m, bytes)
	want(t, s, m, bytes, shared)
	s.Weaken(m, exclusive)
	want(t, s, m, bytes)
	s.Grant(m, exclusive)
	want(t, s, m, bytes, exclusive)
	s.Clear(m)
	want(t, s, m)
}

// A process died after it had recorded both ends of a split lock, and before it removed the whole.
func TestRestoreMergesTheRecordsOfAnInterruptedChange(t *testing.T) {
	whole, left, right := ranged(wire.LockWrite, 0, 99), ranged(wire.LockWrite, 0, 9), ranged(wire.LockWrite, 20, 99)
	for _, order := range [][]wire.FileLock{{whole, left, right}, {left, whole, right}, {right, left, whole}} {
		s, m := &Set{}, newMirror(t)
		for _, l := range order {
			m.Table.Add(Record(m.Ino, &l))
		}
		for _, record := range m.Table.All() {
			s.Restore(m, record)
		}
		want(t, s, m, whole)
		s.Grant(m, ranged(wire.LockUnlock, 10, 19))
		want(t, s, m, left, right)
	}
}

func TestChangesVisitOnlyTheLocksThatTheyTouch(t *testing.T) {
	const n, visitsPerLock = 10_000, 12
	s, m := &Set{}, newMirror(t)
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
		s.Grant(m, ranged(wire.LockWrite, uint64(2*i), uint64(2*i)))
		s.HasOwner(2, false)
	}
	if lost := s.Weaken(m, ranged(wire.LockUnlock, 0, 1<<63-1)).lost; len(lost) != n {
		t.Errorf("unlocking the file dropped %d of %d locks", len(lost), n)
	}
	want(t, s, m)
	if s.visited > n*visitsPerLock {
		t.Errorf("%d visits for each lock, want at most %d", s.visited/n, visitsPerLock)
	}
}
