// Package heldlocks records the file locks that a rank has granted to a client on one inode. The
// client declares them again after a failover, and a successor process reads them from a mirror.
//
// A change costs a search and the locks that it touches, however many others the file has.
package heldlocks

import (
	"cmp"
	"iter"
	"slices"

	"github.com/google/btree"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Set holds the locks of one inode. The ranges of one owner never overlap. The zero Set is empty.
type Set struct {
	tree    *btree.BTreeG[*held] // nil while empty
	writes  int                  // write locks in tree
	version uint64
	visited uint64 // locks that searches have looked at, for tests

	weakenings []*Weakening // one for each unanswered request that has weakened a lock
}

type held struct {
	wire.FileLock
	record *mountstate.Lock
}

// Mirror is where a Set keeps a record of each lock. Without a Table it keeps none.
type Mirror struct {
	Table *mountstate.Table[mountstate.Lock]
	Ino   wire.Ino
}

// Record returns the mirrored form of l.
func Record(ino wire.Ino, l *wire.FileLock) mountstate.Lock {
	return mountstate.Lock{Ino: ino, Owner: l.Owner, Start: l.Start, End: l.End, Ticket: l.Ticket,
		PID: l.PID, Type: l.Type, Flock: l.Flock}
}

// LockOf is the inverse of Record.
func LockOf(r *mountstate.Lock) wire.FileLock {
	return wire.FileLock{Owner: r.Owner, Start: r.Start, End: r.End, Ticket: r.Ticket,
		PID: r.PID, Type: r.Type, Flock: r.Flock}
}

// spareNodes is shared, because most sets hold one lock for a short time.
var spareNodes = btree.NewFreeListG[*held](btree.DefaultFreeListSize)

func less(a, b *held) bool {
	if a.Flock != b.Flock {
		return b.Flock
	}
	return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Start, b.Start)) < 0
}

// Empty reports whether there is no lock.
func (s *Set) Empty() bool { return s.tree == nil }

// Len counts the locks.
func (s *Set) Len() int {
	if s.tree == nil {
		return 0
	}
	return s.tree.Len()
}

// Conflicts reports whether another owner's lock stands against the request l. It visits all locks.
func (s *Set) Conflicts(l wire.FileLock) bool {
	if l.Type == wire.LockUnlock {
		return false
	}
	for h := range s.All() {
		overlaps := h.Flock == l.Flock && (l.Flock || h.Start <= l.End && l.Start <= h.End)
		if overlaps && h.Owner != l.Owner && (h.Type == wire.LockWrite || l.Type == wire.LockWrite) {
			return true
		}
	}
	return false
}

// HasWriteLock reports whether any owner has an exclusive lock.
func (s *Set) HasWriteLock() bool { return s.writes > 0 }

// Excludes reports whether one exclusive lock covers the bytes from off up to end. It visits all locks.
func (s *Set) Excludes(off, end uint64) bool {
	for l := range s.All() {
		if l.Type == wire.LockWrite && (l.Flock || l.Start <= off && end <= l.End+1) {
			return true
		}
	}
	return false
}

// Version rises with every change.
func (s *Set) Version() uint64 { return s.version }

// All yields the locks, by owner and offset. The set must not change meanwhile.
func (s *Set) All() iter.Seq[wire.FileLock] {
	return func(yield func(wire.FileLock) bool) {
		if s.tree != nil {
			s.tree.Ascend(func(h *held) bool { return yield(h.FileLock) })
		}
	}
}

// HasOwner reports whether owner has a flock or, without flock, a range lock.
func (s *Set) HasOwner(owner uint64, flock bool) bool {
	for range s.touching(wire.FileLock{Owner: owner, Flock: flock, End: 1<<63 - 1}) {
		return true
	}
	return false
}

// touching yields, by offset, the locks of l's owner that overlap l or are adjacent to it.
func (s *Set) touching(l wire.FileLock) iter.Seq[*held] {
	return func(yield func(*held) bool) {
		if s.tree == nil {
			return
		}
		touches := func(h *held) bool {
			s.visited++
			return h.Owner == l.Owner && h.Flock == l.Flock && h.End+1 >= l.Start && h.Start <= l.End+1
		}
		first := &held{FileLock: l}
		s.tree.DescendLessOrEqual(first, func(h *held) bool {
			if touches(h) {
				first = h
			}
			return first == h
		})
		s.tree.AscendGreaterOrEqual(first, func(h *held) bool { return touches(h) && yield(h) })
	}
}

// Grant records a lock or an unlock. It replaces its owner's locks in its range, and merges with
// adjacent ones of its type.
func (s *Set) Grant(m Mirror, l wire.FileLock) { s.apply(m, l, nil) }

// Restore adds a lock from the mirror of an earlier process. If that died in the middle of a change,
// its records overlap. The repetition of its request then decides the type of that range.
func (s *Set) Restore(m Mirror, record *mountstate.Lock) { s.apply(m, LockOf(record), record) }

// apply adds records before it removes any, so that a crash in between loses no lock.
func (s *Set) apply(m Mirror, l wire.FileLock, record *mountstate.Lock) {
	s.version++
	s.weakenings = slices.DeleteFunc(s.weakenings, func(w *Weakening) bool { return w.concerns(l) })
	l.Wait = false
	var outdated []*held
	added := make([]wire.FileLock, 0, 3)
	for h := range s.touching(l) {
		switch {
		case h.Type == l.Type && (h.Start < l.Start || h.End > l.End):
			l.Start, l.End, l.Ticket = min(l.Start, h.Start), max(l.End, h.End), max(l.Ticket, h.Ticket)
		case h.End < l.Start || h.Start > l.End:
			continue
		default:
			if left := h.FileLock; h.Start < l.Start {
				left.End = l.Start - 1
				added = append(added, left)
			}
			if right := h.FileLock; h.End > l.End {
				right.Start = l.End + 1
				added = append(added, right)
			}
		}
		outdated = append(outdated, h)
	}
	if record != nil && len(outdated) == 0 {
		s.insert(&held{l, record})
		return
	}
	if l.Type != wire.LockUnlock {
		added = append(added, l)
	}
	for _, h := range outdated {
		s.delete(h)
	}
	for _, a := range added {
		s.insert(&held{a, m.Table.Add(Record(m.Ino, &a))})
	}
	for _, h := range outdated {
		m.Table.Remove(h.record)
	}
	m.Table.Remove(record)
}

func (s *Set) insert(h *held) {
	if s.tree == nil {
		s.tree = btree.NewWithFreeListG(16, less, spareNodes)
	}
	s.tree.ReplaceOrInsert(h)
	if h.Type == wire.LockWrite {
		s.writes++
	}
}

func (s *Set) delete(h *held) {
	if h.Type == wire.LockWrite {
		s.writes--
	}
	s.tree.Delete(h)
	if s.tree.Len() == 0 {
		s.tree.Clear(true)
		s.tree = nil
	}
}

// Unmirror removes the records of all locks, and keeps the locks.
func (s *Set) Unmirror(m Mirror) {
	if s.tree == nil {
		return
	}
	s.tree.Ascend(func(h *held) bool {
		m.Table.Remove(h.record)
		h.record = nil
		return true
	})
}

// Clear removes all locks.
func (s *Set) Clear(m Mirror) {
	s.Unmirror(m)
	s.tree, s.writes = nil, 0
	s.weakenings = nil
	s.version++
}
