package claims

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func (l *Ledger) locksUnknown(a *record.Absence) bool {
	return a.Unknown && a.Fence > max(l.floor, l.lockFloor)
}

// WatchesLocks reports whether an absent client may have had a lock on a file.
func (l *Ledger) WatchesLocks(ino wire.Ino) bool { return l.anyLock || l.watched[ino] > 0 }

func rangeOf(lock wire.FileLock, at wire.Epoch) record.LockedRange {
	r := record.LockedRange{Flock: lock.Flock, Exclusive: lock.Type != wire.LockRead, At: at}
	if !lock.Flock {
		r.Start, r.End = lock.Start, lock.End
	}
	return r
}

// covers reports whether a ends every claim that b ends.
func covers(a, b record.LockedRange) bool {
	return a.Flock == b.Flock && a.At >= b.At && a.Start <= b.Start && b.End <= a.End && (a.Exclusive || !b.Exclusive)
}

// recorded reports whether use ends every claim that r ends.
func recorded(use record.LockUse, r record.LockedRange) bool {
	if use.Exclusive >= r.At || !r.Exclusive && use.Shared >= r.At {
		return true
	}
	return slices.ContainsFunc(use.Ranges, func(noted record.LockedRange) bool { return covers(noted, r) })
}

// conflicts reports whether use has a lock, from the barrier of r on, that could not stand beside r.
func conflicts(use record.LockUse, r record.LockedRange) bool {
	if use.Exclusive >= r.At || r.Exclusive && use.Shared >= r.At {
		return true
	}
	return slices.ContainsFunc(use.Ranges, func(noted record.LockedRange) bool {
		overlaps := noted.Flock == r.Flock && noted.Start <= r.End && r.Start <= noted.End
		return overlaps && noted.At >= r.At && (noted.Exclusive || r.Exclusive)
	})
}

// noteLocks adds a change to the record of its file.
func (l *Ledger) noteLocks(change record.LockUse) {
	use := l.locks[change.Ino]
	use.Ino = change.Ino
	use.Ranges = slices.Clone(use.Ranges) // All has given them out
	others := l.ranges - len(use.Ranges)
	for _, r := range change.Ranges {
		if recorded(use, r) {
			continue
		}
		use.Ranges = slices.DeleteFunc(use.Ranges, func(old record.LockedRange) bool { return covers(r, old) })
		switch {
		case len(use.Ranges) < maxFileRanges && others+len(use.Ranges) < maxRanges:
			use.Ranges = append(use.Ranges, r)
		case r.Exclusive:
			use.Exclusive = r.At
		default:
			use.Shared = r.At
		}
	}
	use.Shared = max(use.Shared, change.Shared)
	use.Exclusive = max(use.Exclusive, change.Exclusive)
	l.ranges = others + len(use.Ranges)
	l.locks[use.Ino] = use
}

// forgetUnwatchedLocks drops the records of the files that no absence lists.
func (l *Ledger) forgetUnwatchedLocks() {
	for ino, use := range l.locks {
		if l.watched[ino] == 0 {
			l.ranges -= len(use.Ranges)
			delete(l.locks, ino)
		}
	}
}

// Locked returns the change that must be durable before a client gets a lock, or nil.
func (l *Ledger) Locked(ino wire.Ino, lock wire.FileLock, barrier wire.Epoch) *record.Claims {
	use, known := l.locks[ino]
	switch {
	case !l.WatchesLocks(ino), recorded(use, rangeOf(lock, l.newest)):
		return nil
	case !known && l.watched[ino] == 0 && len(l.locks) >= MaxUses:
		return &record.Claims{LockFloor: l.newest}
	}
	return &record.Claims{Locks: []record.LockUse{{Ino: ino, Ranges: []record.LockedRange{rangeOf(lock, barrier)}}}}
}

// MayRelock reports whether no client has had a lock, since the fence of a, that conflicts with this one.
func (l *Ledger) MayRelock(a *record.Absence, ino wire.Ino, lock wire.FileLock) bool {
	_, listed := slices.BinarySearch(a.Locked, ino)
	return (listed || l.locksUnknown(a)) && !conflicts(l.locks[ino], rangeOf(lock, a.Fence))
}

// Overdue returns the change that ends the unlisted claims of the clients that are no longer awaited, or
// nil. It precedes a lock, which then needs no note. Until somebody locks, those claims cost nothing.
func (l *Ledger) Overdue(now int64) *record.Claims {
	if !l.anyLock || now < l.unknownUntil {
		return nil
	}
	c := &record.Claims{}
	for _, a := range l.absent {
		if l.locksUnknown(a) && now >= a.Awaited {
			c.LockFloor = max(c.LockFloor, a.Fence)
		}
	}
	return c
}

// LockedSince reports whether a client has locked a file, since the fence of a, that a may have had locked.
func (l *Ledger) LockedSince(a *record.Absence) bool {
	if a.Unknown {
		return !l.locksUnknown(a) || len(l.locks) > 0
	}
	return slices.ContainsFunc(a.Locked, func(ino wire.Ino) bool {
		use := l.locks[ino]
		return max(use.Shared, use.Exclusive) >= a.Fence ||
			slices.ContainsFunc(use.Ranges, func(r record.LockedRange) bool { return r.At >= a.Fence })
	})
}
