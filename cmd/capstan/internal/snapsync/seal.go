package snapsync

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
)

// touched has the paths at which a round's next snapshot of the target may differ from the source. Later rounds
// copy only what changes in the source, so they would never repair what somebody else has done there meanwhile.
type touched struct {
	since   Snapshot // of the target; the zero value stands for all paths
	paths   treecopy.PathSet
	renames []treecopy.Rename // in the source
}

func (t *touched) add(changes []snapdiff.Change) error {
	for _, c := range changes {
		t.paths.Add(c.Path, c.Dir && len(c.Path) > maxSurveyedPath)
		if c.From != "" {
			t.paths.Add(c.From, false)
		}
	}
	return nil
}

// addOtherRenames adds the whole trees that have moved in the target, and not in the source.
func (t *touched) addOtherRenames(inTarget []treecopy.Rename) {
	inSource := map[treecopy.Rename]bool{}
	for _, rename := range t.renames {
		inSource[rename] = true
	}
	for _, rename := range inTarget {
		if !inSource[rename] {
			t.paths.Add(rename.To, true)
		}
	}
}

// seal takes the target's snapshot of the state r.base. If somebody has changed the target during the round, seal
// keeps those changes in a snapshot and undoes them. prepare precedes each attempt, and names the snapshot.
func (r *round) seal(prepare func() (name string, _ error)) error {
	for repeated := false; ; repeated = true {
		name, err := prepare()
		if err != nil {
			return err
		}
		s, err := r.target.take(name)
		if err != nil {
			return err
		}
		foreign, err := r.foreignChanges(s)
		if err == nil && foreign.IsEmpty() {
			r.touched = &touched{since: s}
			return nil
		}
		if err := errors.Join(err, r.target.remove(s), r.target.noteCarried(lineage{})); err != nil {
			return err
		}
		paths := foreign.Paths()
		if repeated {
			return fmt.Errorf("%q keeps changing in the target during the round: stop the writers there", paths[0])
		}
		if err := r.undo(paths); err != nil {
			return err
		}
	}
}

// foreignChanges returns where a snapshot of the target differs from r.base, although the copy has not failed there.
func (r *round) foreignChanges(s Snapshot) (*treecopy.PathSet, error) {
	sealed, err := r.target.open(s.Name)
	if err != nil {
		return nil, err
	}
	defer sealed.Close()
	source, err := r.source.open(r.base.Name)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	if !r.addTargetChanges(sealed) {
		r.touched.paths.Add("", true)
	}
	comparison := r.newCopy(source, sealed, r.Target, nil)
	comparison.OnFailure = nil
	return comparison.Differences(r.ctx, &r.touched.paths, r.doubts)
}

// addTargetChanges returns false if they are unknown.
func (r *round) addTargetChanges(sealed *node) bool {
	if r.touched.since.ID == 0 {
		return false
	}
	since, err := r.target.open(r.touched.since.Name)
	if err != nil {
		return false
	}
	defer since.Close()
	s, err := surveyChanges(r.ctx, since, sealed, treecopy.Records{}, r.touched.add)
	r.touched.addOtherRenames(s.renames)
	return err == nil
}

// undo keeps the present state of the target in a snapshot, and copies some paths again.
func (r *round) undo(paths []string) error {
	targets, err := r.target.history()
	if err != nil {
		return err
	}
	if err := r.makeRoom(targets, mirrorname.Undone); err != nil {
		return err
	}
	saved, err := r.target.take(stamped(mirrorname.Undone))
	if err != nil {
		return err
	}
	r.status.UndoneDuringRound = append(r.status.UndoneDuringRound, saved.Path)
	r.doubts.AddAll(paths)
	return r.advance(r.base)
}
