// Package claims decides what the client of an evicted session may take back when it returns (K3).
//
// The client is believed in what it held, as after a failover. The question is only whether another
// client has come between. For changes, the inode has the answer (record.Inode.ChangedSince). File locks
// leave no trace there, so the Ledger notes them for the files that an absent client may have had.
//
// What a Ledger journals changes only by Apply. Other methods return changes, which the caller journals
// and applies.
package claims

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Beyond the first two limits, the oldest absences end.
const (
	MaxAbsences = 4096
	maxItems    = 1 << 18 // completed requests and listed files of all of them
	// MaxApplied limits the completed requests of one absence.
	MaxApplied = 1 << 16
	// MaxListed limits its list of locked files. Beyond it they are Unknown.
	MaxListed = 1 << 13
	// MaxUses limits the files whose locks are noted. Beyond it a floor rises.
	MaxUses     = 1 << 15
	maxKept     = 1 << 13
	lifeSeconds = 24 * 3600
	// Beyond so many noted ranges, of one file or of all, a lock counts for its whole file.
	maxFileRanges = 64
	maxRanges     = 1 << 15
)

// Ledger is what one rank remembers of evicted sessions.
type Ledger struct {
	absent           map[uint64]*record.Absence // by session
	locks            map[wire.Ino]record.LockUse
	ranges           int // in locks
	kept             map[wire.Ino]uint64
	floor, lockFloor wire.Epoch
	writers          writers

	// These follow from absent.
	heirs        map[uint64]*record.Absence
	watched      listings // by Locked
	items        int
	newest       wire.Epoch // of the fences
	anyLock      bool       // is noted, because one is Unknown
	unknownUntil int64      // the earliest Awaited of those
}

// listings counts the absences that list an inode.
type listings map[wire.Ino]int

func (counts listings) add(inos []wire.Ino, n int) {
	for _, ino := range inos {
		counts[ino] += n
		if counts[ino] == 0 {
			delete(counts, ino)
		}
	}
}

// New returns an empty ledger.
func New() *Ledger {
	return &Ledger{absent: map[uint64]*record.Absence{}, locks: map[wire.Ino]record.LockUse{}, kept: map[wire.Ino]uint64{},
		heirs: map[uint64]*record.Absence{}, watched: listings{},
		writers: writers{of: map[wire.Ino][]uint64{}, overtaken: map[uint64]bool{}}}
}

// Len counts the absences.
func (l *Ledger) Len() int { return len(l.absent) }

// Of returns the absence of a session, or nil. The caller must not change it.
func (l *Ledger) Of(session uint64) *record.Absence { return l.absent[session] }

// InheritedBy returns the absence whose work a session is finishing, or nil.
func (l *Ledger) InheritedBy(session uint64) *record.Absence { return l.heirs[session] }

// Stands reports whether anything may be reclaimed for a, which may be nil.
func (l *Ledger) Stands(a *record.Absence) bool { return a != nil && a.Fence > l.floor }

// Apply makes a change.
func (l *Ledger) Apply(c *record.Claims) {
	for _, a := range c.Absent {
		l.remove(a.Instance.Nonce)
		a.Changing = nil
		l.add(&a)
	}
	for _, session := range c.Ended {
		l.remove(session)
	}
	if len(c.Ended) > 0 {
		l.forgetWriters()
	}
	for _, use := range c.Locks {
		l.noteLocks(use)
	}
	for _, file := range c.Kept {
		l.kept[file.Ino] = file.Session
	}
	if len(c.Absent)+len(c.Ended) > 0 || c.Floor > l.floor || c.LockFloor > l.lockFloor {
		l.floor = max(l.floor, c.Floor)
		l.lockFloor = max(l.lockFloor, c.LockFloor)
		l.review()
	}
}

func (l *Ledger) add(a *record.Absence) {
	l.absent[a.Instance.Nonce] = a
	if a.Heir != 0 {
		l.heirs[a.Heir] = a
	}
	l.items += itemsOf(a)
	l.watched.add(a.Locked, +1)
}

func (l *Ledger) remove(session uint64) {
	a := l.absent[session]
	if a == nil {
		return
	}
	delete(l.absent, session)
	if l.heirs[a.Heir] == a {
		delete(l.heirs, a.Heir)
	}
	l.items -= itemsOf(a)
	l.watched.add(a.Locked, -1)
}

func itemsOf(a *record.Absence) int { return len(a.Applied) + len(a.Locked) }

// review forgets the locks that no absence needs to know of.
func (l *Ledger) review() {
	l.newest = 0
	l.anyLock = false
	l.unknownUntil = math.MaxInt64
	for _, a := range l.absent {
		l.newest = max(l.newest, a.Fence)
		if l.locksUnknown(a) {
			l.anyLock = true
			l.unknownUntil = min(l.unknownUntil, a.Awaited)
		}
	}
	if !l.anyLock {
		l.forgetUnwatchedLocks()
	}
}

// OldestFirst returns all absences. The caller must not change them.
func (l *Ledger) OldestFirst() []*record.Absence {
	return slices.SortedFunc(maps.Values(l.absent), func(a, b *record.Absence) int {
		return cmp.Or(cmp.Compare(a.Fence, b.Fence), cmp.Compare(a.Instance.Nonce, b.Instance.Nonce))
	})
}

// All returns the change that makes an empty ledger equal to l.
func (l *Ledger) All() *record.Claims {
	c := &record.Claims{Floor: l.floor, LockFloor: l.lockFloor, ReadFloor: l.newest}
	for _, a := range l.OldestFirst() {
		c.Absent = append(c.Absent, *a)
	}
	for _, ino := range slices.Sorted(maps.Keys(l.locks)) {
		c.Locks = append(c.Locks, l.locks[ino])
	}
	for _, ino := range slices.Sorted(maps.Keys(l.kept)) {
		c.Kept = append(c.Kept, record.KeptFile{Ino: ino, Session: l.kept[ino]})
	}
	return c
}

// ForExport returns what the importer of some inodes has to know.
func (l *Ledger) ForExport(exported func(wire.Ino) bool) *record.Claims {
	c := l.All()
	c.Kept = nil
	c.Locks = slices.DeleteFunc(c.Locks, func(use record.LockUse) bool { return !exported(use.Ino) })
	stays := func(ino wire.Ino) bool { return !exported(ino) }
	for i := range c.Absent {
		a := &c.Absent[i]
		a.Local = false
		a.Applied = nil
		a.Locked = slices.DeleteFunc(slices.Clone(a.Locked), stays)
	}
	return c
}

// Merge gives a the claims of other too, which may be nil. The earlier fence counts.
func Merge(a record.Absence, other *record.Absence) record.Absence {
	if other == nil {
		return a
	}
	a.Fence = min(a.Fence, other.Fence)
	a.Unknown = a.Unknown || other.Unknown
	a.Locked = union(a.Locked, other.Locked)
	for _, r := range other.Inos {
		if !slices.Contains(a.Inos, r) {
			a.Inos = append(slices.Clip(a.Inos), r)
		}
	}
	return a
}

func union(a, b []wire.Ino) []wire.Ino {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// Expired returns the change that ends the absences that are too old or too many, or nil. It raises the
// floor, since another rank could otherwise bring one back after its locks have gone unwatched.
func (l *Ledger) Expired(now int64) *record.Claims {
	count, items := len(l.absent), l.items
	due := func(a *record.Absence) bool {
		return count > MaxAbsences || items > maxItems || now > a.Awaited+lifeSeconds
	}
	if !l.any(due) {
		return nil
	}
	c := &record.Claims{}
	for _, a := range l.OldestFirst() {
		if due(a) {
			c.Ended = append(c.Ended, a.Instance.Nonce)
			c.Floor = a.Fence
			count--
			items -= itemsOf(a)
		}
	}
	return c
}

func (l *Ledger) any(match func(*record.Absence) bool) bool {
	for _, a := range l.absent {
		if match(a) {
			return true
		}
	}
	return false
}

// AnyStanding reports whether an absence matches for which something may be reclaimed.
func (l *Ledger) AnyStanding(match func(*record.Absence) bool) bool {
	return l.any(func(a *record.Absence) bool { return l.Stands(a) && match(a) })
}

// Awaits reports whether a client that this rank has evicted is still expected back.
func (l *Ledger) Awaits(now int64) bool {
	return l.any(func(a *record.Absence) bool { return a.Local && now < a.Awaited })
}

// Keep returns the change that keeps a deleted file for an evicted session, or nil.
func (l *Ledger) Keep(ino wire.Ino, session uint64, now int64) *record.Claims {
	if !l.awaited(session, now) || len(l.kept) >= maxKept {
		return nil
	}
	return &record.Claims{Kept: []record.KeptFile{{Ino: ino, Session: session}}}
}

func (l *Ledger) awaited(session uint64, now int64) bool {
	a := l.absent[session]
	return l.Stands(a) && now < a.Awaited
}

// Keeps reports whether a deleted file must not be purged yet.
func (l *Ledger) Keeps(ino wire.Ino) bool { return l.kept[ino] != 0 }

// Release forgets and returns the kept files whose clients have returned, or are no longer expected. It
// needs no journal entry, since a successor comes to the same result.
func (l *Ledger) Release(now int64) (files []wire.Ino) {
	for ino, session := range l.kept {
		if !l.awaited(session, now) {
			files = append(files, ino)
			delete(l.kept, ino)
		}
	}
	slices.Sort(files)
	return files
}
