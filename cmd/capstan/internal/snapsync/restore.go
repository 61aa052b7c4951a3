package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// roomPatience is how long a restore waits for the space of what it has deleted.
const roomPatience = 2 * time.Minute

// RestoreOptions are those of one restore.
type RestoreOptions struct {
	NoBackup bool                  // the present state is given up, and makes room if need be
	DryRun   func(snapdiff.Change) // unless nil, it receives the changes, and none is made
}

// Restored is the result of Restore.
type Restored struct {
	Work
	Directory string `json:"directory"`
	Before    string `json:"before"` // a snapshot of what it held

	Discarded     uint64 `json:"discarded_files,omitempty"` // deleted or cut in advance, to make room
	ChangedQuotas uint64 `json:"changed_quotas,omitempty"`  // directories below it that had other limits in the snapshot
	KeptQuota     bool   `json:"kept_quota,omitempty"`      // the directory has another one than in the snapshot
	Promoted      bool   `json:"promoted,omitempty"`        // it was the target of a mirror

	RemovedLayouts uint64 `json:"removed_layouts,omitempty"` // of directories, which the snapshot lacks

	KeptVolumes []string `json:"kept_volumes,omitempty"` // whose directories the snapshot lacks
}

// Restore makes the live directory equal to one at or below DIR/.snap/NAME. It first takes a snapshot, and
// goes by the diff from there. So nothing is lost, and another run completes an interrupted one.
func (c Copier) Restore(ctx context.Context, path string, o RestoreOptions) (Restored, error) {
	if err := treecopy.CheckOptions(c.Jobs, c.SkipXattrs); err != nil {
		return Restored{}, err
	}
	at, err := locate(path)
	if err != nil {
		return Restored{}, err
	}
	defer at.close()
	x := &restoration{Copier: c, RestoreOptions: o, ctx: ctx, at: at}
	x.result.Directory = filepath.Join(at.path, filepath.Join(at.below...))
	if x.source, err = at.openSource(); err != nil {
		return Restored{}, err
	}
	defer x.source.Close()
	err = x.run()
	r := x.result
	switch {
	case err != nil:
	case r.OwnersNotKept > 0:
		err = fmt.Errorf("the owners of %d entries were not restored: run it again as root", r.OwnersNotKept)
	case r.LinksNotKept > 0:
		err = fmt.Errorf("%d hard links became copies because of a quota: lift it, and run it again", r.LinksNotKept)
	case r.SettingsHidden:
		err = fmt.Errorf("the files are restored, but %w", treecopy.ErrSettingsLeftOut)
	}
	if err != nil && r.Discarded > 0 {
		err = fmt.Errorf("%w; %d newer files were deleted or cut to make room", err, r.Discarded)
	}
	if err != nil && r.Before != "" {
		err = fmt.Errorf("%w; the former state is in %q", err, r.Before)
	}
	return r, err
}

type restoration struct {
	Copier
	RestoreOptions
	ctx          context.Context
	at           *location
	source, live *node
	created      bool             // live did not exist
	records      treecopy.Records // of live, which stay as they are
	result       Restored
}

// plan is a restore that nothing is known to stop.
type plan struct {
	survey
	before Snapshot
	base   *node // the live directory in that
}

func (x *restoration) run() error {
	undo, err := x.openLive()
	if err != nil {
		return err
	}
	defer x.live.Close()
	if x.live != nil {
		if err := x.findRecords(); err != nil {
			return errors.Join(nofollow.Wrap(x.result.Directory, err), undo())
		}
	}
	if x.DryRun != nil {
		return x.listChanges()
	}
	p, err := x.planWithRoom()
	if errors.Is(err, errNoSnapshot) && errors.Is(err, os.ErrPermission) && len(x.at.below) > 0 {
		if err := x.restoreBelow(undo); err != nil {
			return err
		}
		return x.promoteTarget(x.at.below)
	}
	if err != nil {
		return errors.Join(err, undo())
	}
	defer p.base.Close()
	x.result.Changes = p.changes
	if p.changes > 0 {
		cp := x.copyBack(&treecopy.Update{Base: p.base, Renames: p.renames, KeepFlags: true})
		err = cp.Run(x.ctx)
		x.result.add(cp.Totals())
		x.result.ChangedQuotas += cp.ChangedQuotas()
		x.result.RemovedLayouts += cp.RemovedLayouts()
	}
	if x.NoBackup {
		err = errors.Join(err, x.at.remove(p.before))
	} else {
		x.result.Before = p.before.Path
	}
	if err != nil {
		return err
	}
	x.result.KeptQuota = !treecopy.SkipsSettings(x.SkipXattrs) && p.changes > 0 && !sameQuota(x.source, x.live)
	for depth := range len(x.at.below) + 1 {
		if err := x.promoteTarget(x.at.below[:depth]); err != nil {
			return err
		}
	}
	return nil
}

// promoteTarget keeps a mirror from undoing the restore, if the directory at these names below the snapshot's root
// is the target of a mirror.
func (x *restoration) promoteTarget(names []string) error {
	path := filepath.Join(x.at.path, filepath.Join(names...))
	n, err := x.at.DescendInMount(names)
	if err != nil {
		return nofollow.Wrap(path, err)
	}
	if !hasSnapDir(n) { // an ordinary entry hides the snapshots, so no mirror can write here
		n.Close()
		return nil
	}
	dir, err := liveDirOf(n, path)
	if err != nil {
		return err
	}
	defer dir.close()
	h, err := dir.history()
	if errors.Is(err, os.ErrPermission) { // the caller may only pass through this directory
		return nil
	}
	last := h.received("").last()
	if err != nil || last.ID == 0 {
		return err
	}
	wasLive, err := dir.notesPromotion(last)
	if err != nil {
		return err
	}
	wasLive = wasLive || len(h.beginning(promotionName(last))) > 0
	if wasLive && mirrorname.Parse(x.at.name).Kind != mirrorname.Received {
		return nil
	}
	x.result.Promoted = true
	_, err = x.goLive(dir, last)
	return err
}

func (x *restoration) findRecords() (err error) {
	if x.records, err = treecopy.FindRecords(x.live); err != nil {
		return err
	}
	x.records.Volumes, err = treecopy.FindVolumes(x.live, x.source, treecopy.KeepRecords)
	x.result.KeptVolumes = slices.Sorted(maps.Values(x.records.Volumes))
	return err
}

// copyBack makes the live directory equal to the source. update may be nil.
func (x *restoration) copyBack(update *treecopy.Update) *treecopy.Copy {
	cp := x.newCopy(x.source, x.live, x.result.Directory, update)
	cp.Records = treecopy.KeepRecords
	cp.OnGatewayLeftOut = x.OnGatewayLeftOut
	return cp
}

// sameQuota compares what the caller may read.
func sameQuota(a, b *node) bool {
	ours, _ := extras.ReadQuota(a, extras.SkipNothing)
	theirs, _ := extras.ReadQuota(b, extras.SkipNothing)
	return ours.Equal(theirs)
}

// openLive creates the directory if it is missing, except in a dry run. undo takes that back.
func (x *restoration) openLive() (undo func() error, err error) {
	below, undo := x.at.below, func() error { return nil }
	x.live, err = x.at.DescendInMount(below)
	if errors.Is(err, unix.ENOENT) {
		undo, err = x.makeLive(below[:len(below)-1], below[len(below)-1])
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, nofollow.ErrSymlink) {
		return nil, fmt.Errorf("%q, or a directory above it, is no longer a directory: restore its parent", x.result.Directory)
	}
	return undo, nofollow.Wrap(x.result.Directory, err)
}

func (x *restoration) makeLive(above []string, name string) (undo func() error, _ error) {
	parent, err := x.at.DescendInMount(above)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	if x.DryRun != nil {
		return nil, nil
	}
	if err := nofollow.Call("mkdir", func() error { return unix.Mkdirat(parent.FD, name, 0o700) }); err != nil {
		return nil, err
	}
	x.created = true
	x.live, err = parent.Descend([]string{name})
	return func() error {
		parent, err := x.at.DescendInMount(above)
		if err != nil {
			return err
		}
		defer parent.Close()
		return parent.Rmdir(name)
	}, err
}

// listChanges needs a snapshot for a moment. Without one it compares both trees, by sizes and times.
func (x *restoration) listChanges() error {
	if x.live != nil {
		p, err := x.plan(func(batch []snapdiff.Change) {
			for _, change := range batch {
				x.DryRun(change)
			}
			x.result.Changes += len(batch)
		})
		if err == nil {
			p.base.Close()
			return x.at.remove(p.before)
		}
		if !errors.Is(err, errNoSnapshot) {
			return err
		}
	}
	cp := x.copyBack(nil)
	cp.DryRun = func(change snapdiff.Change) {
		x.DryRun(change)
		x.result.Changes++
	}
	return cp.Run(x.ctx)
}

var errNoSnapshot = errors.New("the present state cannot be saved")

// plan leaves nothing behind if it fails. show may be nil.
func (x *restoration) plan(show func([]snapdiff.Change)) (p plan, err error) {
	if p.before, err = x.at.take(stamped(mirrorname.BeforeRestore)); err != nil {
		if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
			err = fmt.Errorf("%w; %w", err, errNoRoom)
		}
		return p, fmt.Errorf("%w: %w", errNoSnapshot, err)
	}
	var needs demand
	if p.base, err = x.at.open(p.before.Name, x.at.below...); err == nil {
		p.survey, err = surveyChanges(x.ctx, p.base, x.source, x.records, func(batch []snapdiff.Change) error {
			needs.add(batch)
			if show != nil {
				show(batch)
			}
			return x.checkChanges(x.ctx, x.live, x.result.Directory, batch)
		})
	}
	if err == nil {
		err = needs.check(x.ctx, x.Jobs, x.source, x.live)
	}
	if err != nil {
		p.base.Close()
		return p, errors.Join(err, x.at.remove(p.before))
	}
	return p, nil
}

// planWithRoom makes room only if the present state may be lost.
func (x *restoration) planWithRoom() (plan, error) {
	p, err := x.plan(nil)
	if !errors.Is(err, errNoRoom) {
		return p, err
	}
	if !x.NoBackup {
		return p, fmt.Errorf("%w: free some, or give up what is newer than the snapshot with --no-backup", err)
	}
	var discardErr error
	if x.result.Discarded, discardErr = x.discardNewer(x.ctx, x.source, x.live, x.records); discardErr != nil || x.result.Discarded == 0 {
		return p, cmp.Or(discardErr, err)
	}
	// The plan's snapshot is deleted, but still keeps those files for a while, at the cost of a user's quota.
	for began := time.Now(); (errors.Is(err, errNoRoom) || errors.Is(err, unix.EDQUOT)) && time.Since(began) < roomPatience; {
		select {
		case <-x.ctx.Done():
			return p, x.ctx.Err()
		case <-time.After(time.Second + time.Since(began)/4):
		}
		p, err = x.plan(nil)
	}
	return p, err
}
