package snapsync

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/wire"
)

// These functions decide what a round undoes and deletes in its target. They change nothing.

const (
	// spareSnapshots of a target are for the round in progress, the last complete one, and switches.
	spareSnapshots = 8
	// maxUndone limits the snapshots of undone changes, which users of the target could otherwise pile up
	// until no round can take one.
	maxUndone = wire.MaxSnapshots - MaxKeep - spareSnapshots
	// maxInterrupted limits the lasting snapshots of one switch whose rollbacks do not finish.
	maxInterrupted = 3
	// baseSuffix names the state after the rollback of a switch.
	baseSuffix = "-base"
)

// rollback is the return of a directory to one of its snapshots.
type rollback struct {
	to              Snapshot
	saveAs          string // begins the name of the snapshot that keeps the present state, if that differs
	saveIfUnchanged bool
}

// planRollback takes where the two common snapshots differ. In a reversal, the round will also remove
// that from the target, because the source never got it.
func planRollback(targets history, c common, switched bool, lacks *treecopy.PathSet) rollback {
	saveAs := undonePrefix(targets, c.target, switched)
	return rollback{c.target, saveAs, c.reversed && !lacks.IsEmpty() && saveAs == mirrorname.Superseded}
}

// undonePrefix chooses how the target's changes since a snapshot are kept. People's work is kept for good.
// Once that is saved, a repeated round undoes the writes of a failed one, and such snapshots expire.
func undonePrefix(targets history, since Snapshot, switched bool) string {
	if since.ID == 0 { // no mirror has written here
		return mirrorname.Superseded
	}
	workBegan := max(since.ID, targets.promotion(since).ID)
	saved := slices.DeleteFunc(targets.beginning(mirrorname.Superseded), func(s Snapshot) bool { return s.ID < workBegan })
	if !switched || len(saved) >= maxInterrupted || strings.HasSuffix(saved.last().Name, baseSuffix) {
		return mirrorname.Undone
	}
	return mirrorname.Superseded
}

// expiredUndone leaves room for one more.
func expiredUndone(targets history) history {
	undone := targets.beginning(mirrorname.Undone)
	return undone[:max(0, len(undone)+1-maxUndone)]
}

// outdatedRounds spares the last complete round, which may have the only good copy of what later ones lack.
func outdatedRounds(targets history, pair, reverse string, keep int) history {
	rounds := targets.received(pair)
	complete := rounds.where(func(n mirrorname.Name) bool { return !n.Incomplete }).last()
	old := slices.DeleteFunc(rounds[:max(0, len(rounds)-keep)], func(s Snapshot) bool { return s.ID == complete.ID })
	promotions := targets.where(func(n mirrorname.Name) bool { return n.Kind == mirrorname.Promoted })
	return slices.Concat(old, targets.sent(reverse), promotions, targets.beginning(begunPrefix))
}
