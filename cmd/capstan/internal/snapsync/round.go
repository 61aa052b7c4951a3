package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// round is one of a Mirror.
type round struct {
	*Mirror
	ctx            context.Context
	source, target *liveDir
	pair, reverse  string

	base     Snapshot          // of the source; the target equals it
	doubts   *treecopy.PathSet // except here
	thorough bool              // and in what version 0.3.0 did not copy
	switched bool              // people have worked in the target
	touched  *touched

	status  Status
	leftOut []string // the names of the source's snapshots that the target lacks, or has only in part
}

func (r *round) run() (err error) {
	var pairErr, reverseErr error
	r.pair, pairErr = pairOf(r.source, r.target)
	r.reverse, reverseErr = pairOf(r.target, r.source)
	if err := r.target.renewPromotion(); err != nil {
		return err
	}
	sources, sourceErr := r.source.history()
	targets, targetErr := r.target.history()
	if err := cmp.Or(pairErr, reverseErr, sourceErr, targetErr); err != nil {
		return err
	}
	c, refusal := findCommon(sources, targets, r.pair, r.reverse)
	if refusal != nil && !r.Overwrite {
		return refusal
	}
	r.switched = refusal != nil || c.reversed
	r.touched = &touched{}
	if c.target.ID == 0 {
		if current, err := r.copyFirst(sources, targets); err != nil || current {
			return err
		}
	} else if err := r.returnTo(c, sources, targets); err != nil {
		return err
	}
	if refusal != nil && r.status.UndoneIn == "" && c.reversed { // the paths may be swapped, and the round deletes the common snapshot
		saved, err := r.target.take(stamped(undonePrefix(targets, c.target, true, false)))
		if err != nil {
			return err
		}
		r.status.UndoneIn = saved.Path
	}
	next, err := r.takeNext()
	if err == nil && r.Snapshots {
		err = r.carrySnapshots(next)
	}
	if err == nil {
		err = r.advance(next)
	}
	if err == nil {
		err = r.finish(next)
	}
	return err
}

// takeNext names a round as version 0.3.0 did, if it will leave out as much.
func (r *round) takeNext() (Snapshot, error) {
	name := mirrorname.Name{Kind: mirrorname.Sent, Pair: r.pair, Taken: time.Now()}
	if !r.source.isCurrent() {
		name.Kind = mirrorname.Received
	}
	return r.source.take(name.String())
}

// makeRoom precedes a snapshot of undone changes whose name begins with saveAs.
func (r *round) makeRoom(targets history, saveAs string) error {
	expired, hasRoom := expiredUndone(targets, saveAs)
	if !hasRoom {
		return fmt.Errorf("the target has changed again, and its %d snapshots %q may have the only copy of somebody's work: "+
			"stop the writers there, save what they need, and delete those snapshots",
			len(targets.beginning(mirrorname.Undone)), r.target.shown(mirrorname.Undone+"*"))
	}
	for _, s := range expired {
		if err := r.target.remove(s); err != nil {
			return err
		}
		r.status.Deleted = append(r.status.Deleted, s.Path)
	}
	return nil
}

// copyFirst finishes a round without a common snapshot, and reports whether no further one must follow.
func (r *round) copyFirst(sources, targets history) (current bool, _ error) {
	first, beginning := sources.sent(r.pair).last(), targets.beginning(begunPrefix+r.pair).last()
	begun := beginning.ID != 0
	var entries uint64
	if err := Xattr(r.target.ProcPath(), "ceph.dir.entries", "%d", &entries); err != nil {
		return false, err
	}
	if entries > 0 && !begun {
		if err := treecopy.CheckTakeover(r.target.node, r.source.node); err != nil {
			return false, err
		}
	}
	if entries > 0 && !begun && !r.Overwrite {
		return false, fmt.Errorf("the target %q is not empty, and is no mirror of %q: %w", r.Target, r.Source, errNoCommon)
	}
	if entries > 0 {
		saveAs := undonePrefix(targets, beginning, r.switched, begun)
		if err := r.makeRoom(targets, saveAs); err != nil {
			return false, err
		}
		saved, err := r.target.take(stamped(saveAs))
		if err != nil {
			return false, err
		}
		r.status.UndoneIn = saved.Path
	}
	var err error
	current = !begun || first.ID == 0
	if current {
		first, err = r.takeNext()
	}
	if err == nil && !begun {
		_, err = r.target.take(begunPrefix + r.pair)
	}
	if err == nil {
		err = r.advance(first)
	}
	if err == nil {
		err = r.finish(first)
	}
	return current && !r.Snapshots, err
}

// returnTo makes the target what it was at the common snapshot.
func (r *round) returnTo(c common, sources, targets history) (err error) {
	receiver, received, sent := r.target, c.target, c.source
	if c.reversed {
		receiver, received, sent = r.source, c.source, c.target
	}
	if r.doubts, err = receiver.lacksOf(received); err != nil {
		return err
	}
	r.base = c.source
	unowned, err := readNote(r.target.node, unownedNote)
	if err != nil {
		return err
	}
	r.thorough = !c.reversed && mirrorname.Parse(sent.Name).Kind != mirrorname.Sent && r.source.isCurrent() ||
		unowned != "" && os.Geteuid() == 0
	if wasSealed(sources, targets, c, r.pair) {
		r.touched.since = c.target
	}
	// The source's snapshot of an unfinished round shows whose changes the target has, so it outlasts the rollback.
	unused := slices.DeleteFunc(sources.sent(r.pair), func(s Snapshot) bool { return s.ID <= c.source.ID })
	plan := planRollback(targets, c, r.switched, len(unused) > 0 || rollbackHasBegun(targets, c), r.doubts)
	plan.makeRoom = func() error { return r.makeRoom(targets, plan.saveAs) }
	quiet := r.Copier
	quiet.OnFailure = nil // the next step tries those again
	failed, err := quiet.rollBack(r.ctx, r.target, plan, &r.status.Undone)
	r.doubts.AddAll(failed.Paths())
	if err != nil && !errors.Is(err, treecopy.ErrIncomplete) {
		return err
	}
	return r.source.remove(unused...)
}

// advance makes the live target equal to a snapshot of the source, except at r.doubts.
func (r *round) advance(to Snapshot) error {
	source, err := r.source.open(to.Name)
	if err != nil {
		return err
	}
	defer source.Close()
	cp, changes := r.newCopy(source, r.target.node, r.Target, nil), 0
	if r.base.ID != 0 {
		base, err := r.source.open(r.base.Name)
		if err != nil {
			return err
		}
		defer base.Close()
		s, err := surveyChanges(r.ctx, base, source, treecopy.Records{}, r.touched.add)
		if err != nil { // the copy finds out where the fault is
			r.touched.paths.Add("", true)
		}
		r.touched.paths.AddAll(r.doubts.Paths())
		r.touched.renames = append(r.touched.renames, s.renames...)
		cp.Update = &treecopy.Update{Base: base, Doubtful: r.doubts, Renames: s.renames, Thorough: r.thorough, FollowRootQuota: true}
		changes = s.changes
	}
	err = cp.Run(r.ctx)
	totals := cp.Totals()
	if cp.Update == nil {
		changes = int(totals.Dirs + totals.Files + totals.Links + totals.Removed)
	}
	r.status.Changes += changes
	r.status.add(totals)
	if err != nil && !errors.Is(err, treecopy.ErrIncomplete) {
		return err
	}
	r.base, r.doubts, r.thorough = to, &cp.Failed, false
	if now, err := describe(r.source.pinned(to.Name)); err != nil || now.ID != to.ID {
		return fmt.Errorf("the snapshot %q was deleted while it was copied", to.Path)
	}
	return nil
}

// noteLacks precedes a snapshot of the target.
func (r *round) noteLacks() error {
	var text string
	if !r.doubts.IsEmpty() {
		text = r.doubts.Encode(maxLacks)
	}
	if r.doubts.IsEverything() { // the next round would have to compare all data
		return errors.New("entries all over the tree have failed, so the target's last snapshot stays")
	}
	return nofollow.Wrap("note what the target lacks", writeNote(r.target.node, lacksNote, text))
}

// noteUnowned makes root's next round visit all entries, if this round could not give some their owners.
func (r *round) noteUnowned() error {
	switch {
	case r.status.OwnersNotKept > 0:
		return r.target.noteIfAllowed(unownedNote, "1")
	case os.Geteuid() == 0:
		return r.target.noteIfAllowed(unownedNote, "")
	}
	return nil
}

// finish takes the target's snapshot of the round, and deletes those that it outdates.
func (r *round) finish(next Snapshot) error {
	r.carrySchedules(next)
	if err := r.ctx.Err(); err != nil {
		return err
	}
	if err := r.target.noteCarried(lineage{}); err != nil {
		return err
	}
	if err := r.target.noteLeftOut(r.leftOut); err != nil {
		return err
	}
	if err := r.noteUnowned(); err != nil {
		return err
	}
	keep, err := r.retained()
	if err != nil {
		return err
	}
	err = r.seal(func() (string, error) {
		name := mirrorname.Parse(next.Name)
		name.Kind = mirrorname.Received
		name.Incomplete = !r.doubts.IsEmpty() || len(r.leftOut) > 0
		return name.String(), r.noteLacks()
	})
	if err != nil {
		return err
	}
	sources, sourceErr := r.source.history()
	targets, targetErr := r.target.history()
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		return err
	}
	sent := slices.DeleteFunc(sources.sent(r.pair), func(s Snapshot) bool { return s.ID == next.ID })
	return errors.Join(r.target.remove(outdatedRounds(targets, r.pair, r.reverse, keep)...), r.source.remove(sent...))
}

// retained returns how many rounds the target keeps. A round by hand that lacks the service's --keep must not
// delete those.
func (r *round) retained() (int, error) {
	earlier, err := r.earlierKeep()
	if err != nil || r.KeepIsDefault {
		return earlier, err
	}
	if earlier > r.Keep && r.OnLowerKeep != nil {
		r.OnLowerKeep(earlier)
	}
	return r.Keep, r.target.noteIfAllowed(keepNote, strconv.Itoa(r.Keep))
}

// earlierKeep returns what earlier rounds were given. Without a note, the rounds that the target has stand in for it.
func (r *round) earlierKeep() (int, error) {
	note, err := readNote(r.target.node, keepNote)
	if keep, notNumber := strconv.Atoi(note); err != nil || notNumber == nil && keep >= 1 {
		return min(keep, MaxKeep), err
	}
	targets, err := r.target.history()
	complete := targets.received(r.pair).where(func(n mirrorname.Name) bool { return !n.Incomplete })
	if err != nil || len(complete) <= r.Keep+1 { // a round may have ended before its deletions
		return r.Keep, err
	}
	return min(len(complete), MaxKeep), nil
}
