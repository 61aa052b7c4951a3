package snapview

import (
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// firstLeaseMs is short, because a deletion on another host waits for it. The leases of a name that
	// stays in use double, up to wire.MaxSnapLeaseMs.
	firstLeaseMs = 100
	maxLeases    = 4096
)

// leases cache what rank 0 has said of a .snap directory, and of the names in it.
type leases struct {
	mu      lock.Leaf
	byName  map[leaseKey]lease
	changes int    // of snapshots, by this client, in progress
	epoch   uint64 // rises when one begins or ends
}

type leaseKey struct {
	dir  wire.Ino
	name string // "" for the directory itself
}

type lease struct {
	row     wire.Snapshot
	changed wire.Time
	trusted int64 // see snapshot.trusted
	until   int64
	ms      uint32
	epoch   uint64
}

// get returns a valid lease, or else the one to ask for.
func (l *leases) get(key leaseKey, now int64) (_ lease, valid bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.byName[key]
	if now < old.until {
		return old, true
	}
	next := lease{ms: firstLeaseMs, epoch: l.epoch}
	if now < old.until+int64(old.ms)*1e6 {
		next.ms = min(2*old.ms, wire.MaxSnapLeaseMs)
	}
	return next, false
}

func (l *leases) put(key leaseKey, x lease) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byName == nil || len(l.byName) == maxLeases {
		l.byName = map[leaseKey]lease{}
	}
	if l.changes == 0 && x.epoch == l.epoch {
		l.byName[key] = x
	}
}

// suspend ends all leases, and allows none until resume is called. Rank 0 does not wait for those of the
// client that deletes a snapshot.
func (l *leases) suspend() (resume func()) {
	count := func(n int) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changes += n
		l.epoch++
		clear(l.byName)
	}
	count(+1)
	return func() { count(-1) }
}
