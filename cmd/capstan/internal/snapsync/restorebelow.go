package snapsync

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
)

// restoreBelow serves a caller who may not take snapshots of the snapshot's root, as a user may not of /home. It
// saves the present state in a snapshot of the directory itself. Snapshots of two roots have no diff, so it
// compares all data.
func (x *restoration) restoreBelow(undo func() error) error {
	var needs demand
	found, err := surveyChanges(x.ctx, x.live, x.source, x.records, func(batch []snapdiff.Change) error {
		needs.add(batch)
		return x.checkChanges(x.ctx, x.live, x.result.Directory, batch)
	})
	if err == nil {
		err = needs.check(x.ctx, x.Jobs, x.source, x.live)
	}
	if errors.Is(err, errNoRoom) && x.NoBackup { // without a snapshot, what is replaced is freed
		err = nil
	}
	if err == nil && found.changes > 0 && !x.created && !x.NoBackup {
		err = x.saveLive()
	}
	if err != nil {
		return errors.Join(err, undo())
	}
	x.result.Changes = found.changes
	if found.changes == 0 {
		return nil
	}
	everything := &treecopy.PathSet{}
	everything.Add("", true)
	cp := x.copyBack(&treecopy.Update{Base: x.source, Doubtful: everything, KeepFlags: true})
	err = cp.Run(x.ctx)
	x.result.add(cp.Totals())
	x.result.ChangedQuotas += cp.ChangedQuotas()
	x.result.RemovedLayouts += cp.RemovedLayouts()
	return err
}

func (x *restoration) saveLive() error {
	n, err := x.live.Descend(nil)
	if err != nil {
		return err
	}
	dir, err := liveDirOf(n, x.result.Directory)
	if err != nil {
		return err
	}
	defer dir.close()
	before, err := dir.take(stamped(mirrorname.BeforeRestore))
	if err != nil {
		return fmt.Errorf("%w: %w; `capstan undelete` needs no snapshot, and --no-backup gives up the present state", errNoSnapshot, err)
	}
	x.result.Before = before.Path
	return nil
}
