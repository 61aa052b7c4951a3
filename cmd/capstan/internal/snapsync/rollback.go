package snapsync

import (
	"cmp"
	"context"
	"errors"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
)

// rollBack returns a directory to one of its snapshots. The result is where that has failed.
func (c Copier) rollBack(ctx context.Context, dir *liveDir, plan rollback, undone *Undone) (*treecopy.PathSet, error) {
	source, err := dir.open(plan.to.Name)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	saved, err := dir.take(stamped(plan.saveAs))
	if err != nil {
		return nil, err
	}
	base, err := dir.open(saved.Name)
	if err != nil {
		return nil, errors.Join(err, dir.remove(saved))
	}
	defer base.Close()
	// After an error of the diff, the copy finds out where the fault is.
	s, diffErr := surveyChanges(ctx, base, source, treecopy.Records{}, nil)
	if ctx.Err() != nil || diffErr == nil && s.changes == 0 && !plan.saveIfUnchanged {
		return nil, errors.Join(ctx.Err(), dir.remove(saved))
	}
	if plan.makeRoom != nil {
		if err := plan.makeRoom(); err != nil {
			return nil, errors.Join(err, dir.remove(saved))
		}
	}
	*undone = Undone{UndoneIn: saved.Path, UndoneChanges: s.changes}
	cp := c.newCopy(source, dir.node, dir.path, &treecopy.Update{Base: base, Renames: s.renames})
	if err = cp.Run(ctx); plan.saveAs != mirrorname.Superseded || err != nil && !errors.Is(err, treecopy.ErrIncomplete) {
		return &cp.Failed, err
	}
	// A diff can then show what was undone, after the mirror has deleted its own snapshot.
	without, takeErr := dir.take(saved.Name + baseSuffix)
	undone.UndoneBase = without.Path
	return &cp.Failed, cmp.Or(takeErr, err)
}
