package claims

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func (l *Ledger) locksUnknown(a *record.Absence) bool {
	return a.Unknown && a.Fence > max(l.floor, l.lockFloor)
}

// watches reports whether an absent client may have had a lock on a file.
func (l *Ledger) watches(ino wire.Ino) bool { return l.anyLock || l.watched[ino] > 0 }

// Locked returns the change that must be durable before a client gets a lock, or nil.
func (l *Ledger) Locked(ino wire.Ino, typ wire.LockType, barrier wire.Epoch) *record.Claims {
	use, known := l.locks[ino]
	switch {
	case !l.watches(ino), use.Exclusive >= l.newest, typ == wire.LockRead && use.Shared >= l.newest:
		return nil
	case !known && l.watched[ino] == 0 && len(l.locks) >= MaxUses:
		return &record.Claims{LockFloor: l.newest}
	case typ == wire.LockRead:
		return &record.Claims{Locks: []record.LockUse{{Ino: ino, Shared: barrier}}}
	}
	return &record.Claims{Locks: []record.LockUse{{Ino: ino, Exclusive: barrier}}}
}

// MayRelock reports whether no client has had a lock on a file, since the fence of a, that could
// conflict with one of this type.
func (l *Ledger) MayRelock(a *record.Absence, ino wire.Ino, typ wire.LockType) bool {
	_, listed := slices.BinarySearch(a.Locked, ino)
	use := l.locks[ino]
	return (listed || l.locksUnknown(a)) && use.Exclusive < a.Fence && (typ == wire.LockRead || use.Shared < a.Fence)
}
