package lease

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// rules are the parts of the protocol that a seeded bug replaces.
type rules struct {
	// needed reports whether the primary needs a peer's lease to answer reads (R5).
	needed func(*acting.Peer) bool
	// limitsLending reports whether a read lease must end before a peer's lease does.
	limitsLending func(*acting.Peer) bool
	// readRuns reports whether this member's read lease is running.
	readRuns func() bool
	// readCovers reports whether the primary had met a barrier when it gave that lease.
	readCovers func(barrier wire.Epoch) bool
	// blocksCommit reports whether a read lease is that of a dropped member.
	blocksCommit func() bool
	// pendingCovers reports whether the pending learner's lease outlasts all read leases.
	pendingCovers func() bool
	// inherit copies the leases that the parent of a split has granted and lent.
	inherit func(parent *Leases)
}

func newRules(l *Leases) rules {
	return rules{
		needed:        l.set.Counts,
		limitsLending: l.set.Counts,
		readRuns:      l.HoldsRead,
		readCovers:    func(barrier wire.Epoch) bool { return barrier <= l.read.epoch },
		blocksCommit:  l.droppedMayRead,
		pendingCovers: func() bool {
			return l.held[l.set.Pending.Index].sentAt >= l.set.PendingAt || len(l.running()) == 0
		},
		inherit: func(parent *Leases) {
			l.granted = parent.granted
			l.lent = slices.Clone(parent.lent)
		},
	}
}
