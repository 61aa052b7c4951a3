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
	// keptLeftovers is how many snapshots of interrupted rounds never make room for people's changes. People who
	// go on writing to a target may have begun while a round was interrupted.
	keptLeftovers = maxUndone / 2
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
	makeRoom        func() error // unless nil, it precedes the first change, and its error prevents the rollback
}

// planRollback takes where the two common snapshots differ. In a reversal, the round will also remove
// that from the target, because the source never got it.
func planRollback(targets history, c common, switched, interrupted bool, lacks *treecopy.PathSet) rollback {
	saveAs := undonePrefix(targets, c.target, switched, interrupted)
	return rollback{to: c.target, saveAs: saveAs, saveIfUnchanged: c.reversed && !lacks.IsEmpty() && saveAs == mirrorname.Superseded}
}

// rollbackHasBegun reports whether a round has saved the target's changes since the common snapshot, and has not
// finished. What differs now is then the rest of that rollback.
func rollbackHasBegun(targets history, c common) bool {
	return targets.beginning(mirrorname.Undone).last().ID > c.target.ID
}

// wasSealed is false if the last round may have ended between taking its snapshot of the target and checking it.
// A round deletes the snapshots that it has begun from only after that check.
func wasSealed(sources, targets history, c common, pair string) bool {
	isOlder := func(s Snapshot) bool { return s.ID < c.source.ID }
	return !slices.ContainsFunc(sources.sent(pair), isOlder) && len(targets.beginning(begunPrefix+pair)) == 0
}

// undonePrefix chooses how the target's changes since a snapshot are kept. People's work is kept for good.
// A round that follows an interrupted round undoes the mirror's own writes, and only such snapshots expire.
func undonePrefix(targets history, since Snapshot, switched, interrupted bool) string {
	if since.ID == 0 { // no mirror has written here
		return mirrorname.Superseded
	}
	workBegan := max(since.ID, targets.promotion(since).ID)
	saved := slices.DeleteFunc(targets.beginning(mirrorname.Superseded), func(s Snapshot) bool { return s.ID < workBegan })
	switch {
	case switched && len(saved) < maxInterrupted && !strings.HasSuffix(saved.last().Name, baseSuffix):
		return mirrorname.Superseded
	case interrupted:
		return mirrorname.Interrupted
	}
	return mirrorname.Undone
}

// expiredUndone returns the snapshots that make room for a new snapshot whose name begins with saveAs. The result
// is false if there is no room, because the other snapshots may have the only copy of somebody's work.
func expiredUndone(targets history, saveAs string) (_ history, hasRoom bool) {
	excess := len(targets.beginning(mirrorname.Undone)) + 1 - maxUndone
	if excess <= 0 || saveAs == mirrorname.Superseded {
		return nil, true
	}
	leftovers := targets.beginning(mirrorname.Interrupted)
	expendable := len(leftovers)
	if saveAs != mirrorname.Interrupted {
		expendable -= keptLeftovers
	}
	if expendable < excess {
		return nil, false
	}
	return leftovers[:excess], true
}

// outdatedRounds spares the last complete round, which may have the only good copy of what later ones lack.
func outdatedRounds(targets history, pair, reverse string, keep int) history {
	rounds := targets.received(pair)
	complete := rounds.where(func(n mirrorname.Name) bool { return !n.Incomplete }).last()
	old := slices.DeleteFunc(rounds[:max(0, len(rounds)-keep)], func(s Snapshot) bool { return s.ID == complete.ID })
	promotions := targets.where(func(n mirrorname.Name) bool { return n.Kind == mirrorname.Promoted })
	return slices.Concat(old, targets.sent(reverse), promotions, targets.beginning(begunPrefix))
}
