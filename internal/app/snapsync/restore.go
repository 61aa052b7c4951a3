package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/app/treecopy"
	"github.com/capstan-fs/capstan/wire"
)

// Copier has the settings of package treecopy.
type Copier struct {
	Jobs      int
	OnFailure func(path string, err error)
}

// Work counts what was done.
type Work struct {
	Changes int    `json:"changes"`
	Bytes   uint64 `json:"bytes"` // written

	OwnersNotKept uint64 `json:"owners_not_kept,omitempty"` // only root can set them
	LinksNotKept  uint64 `json:"links_not_kept,omitempty"`  // copied, because a quota lies between the names
}

// run copies everything if changes is nil. Quotas and layouts stay as the destination has them.
func (c Copier) run(ctx context.Context, source, destination string, changes []snapdiff.Change) (Work, error) {
	var first error
	cp := &treecopy.Copy{Source: source, Destination: destination, Jobs: c.Jobs, Changes: changes, SkipXattrs: []string{"ceph.*"},
		OnFailure: func(path string, err error) {
			first = cmp.Or(first, err)
			c.OnFailure(path, err)
		}}
	err := cp.Run(ctx)
	if errors.Is(first, unix.EXDEV) {
		err = errors.Join(err, first)
	}
	t := cp.Totals()
	return Work{cmp.Or(len(changes), int(t.Dirs+t.Files+t.Links)), t.Bytes, t.OwnersNotKept, 0}, err
}

func diff(ctx context.Context, from, to string, renames bool) ([]snapdiff.Change, error) {
	return snapdiff.Paths(ctx, from, to, snapdiff.Options{NoRenames: !renames, FindLinks: renames})
}

// apply turns a destination that equals one snapshot into another.
func (c Copier) apply(ctx context.Context, from, to, destination string, renames bool) (Work, error) {
	changes, err := diff(ctx, from, to, renames)
	if err != nil || len(changes) == 0 {
		return Work{}, err
	}
	return c.change(ctx, to, destination, changes, renames)
}

// change applies a diff. One without renames has no hard links to existing files either.
func (c Copier) change(ctx context.Context, source, destination string, changes []snapdiff.Change, renames bool) (Work, error) {
	work, err := c.run(ctx, source, destination, changes)
	if err == nil && !renames {
		work.LinksNotKept, err = countLostLinks(source, destination, changes)
	}
	return work, err
}

// Restored is the result of Restore.
type Restored struct {
	Work
	Directory string `json:"directory"`
	Before    string `json:"before"` // a snapshot of what it held
}

// Restore makes the live directory equal to one at or below DIR/.snap/NAME. It first takes a snapshot, and
// goes by the diff from there. So nothing is lost, and another run completes an interrupted one.
func (c Copier) Restore(ctx context.Context, path string) (Restored, error) {
	r, err := c.restore(ctx, path, "before-restore-", true)
	if err == nil && r.OwnersNotKept > 0 {
		err = fmt.Errorf("the owners of %d entries were not restored: run it again as root", r.OwnersNotKept)
	} else if err == nil && r.LinksNotKept > 0 {
		err = fmt.Errorf("%d hard links became copies because of a quota: lift it, and run it again", r.LinksNotKept)
	}
	if err != nil && r.Before != "" {
		err = fmt.Errorf("%w; the former state is in %q", err, r.Before)
	}
	return r, err
}

func (c Copier) restore(ctx context.Context, path, prefix string, renames bool) (r Restored, _ error) {
	dir, name, below, err := Split(path)
	if err != nil {
		return r, err
	}
	path, r.Directory = filepath.Join(dir, wire.SnapDirName, name, below), filepath.Join(dir, below)
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return r, cmp.Or(err, fmt.Errorf("%q is not a directory: restore a single file with cp -a", path))
	}
	if err := makeBeneath(dir, below); err != nil {
		return r, err
	}
	before, err := take(dir, stamped(prefix))
	if r.Before = before.Path; err != nil {
		return r, err
	}
	changes, err := diff(ctx, filepath.Join(before.Path, below), path, renames)
	if err == nil && len(changes) == 0 {
		return r, nil
	} else if err == nil {
		err = c.checkChanges(ctx, r.Directory, changes)
	}
	if err != nil {
		return Restored{}, errors.Join(err, remove(before))
	}
	r.Work, err = c.change(ctx, path, r.Directory, changes, renames)
	if renames && errors.Is(err, unix.EXDEV) { // a quota lies between two names, so such files are copied
		var again Restored
		again, err = c.restore(ctx, path, prefix, false)
		if r.Work = again.Work; err == nil {
			err = os.Remove(again.Before)
		}
	}
	return r, err
}

// countLostLinks counts the added files that have fewer names than in the snapshot.
func countLostLinks(snapshot, live string, changes []snapdiff.Change) (lost uint64, _ error) {
	for _, c := range changes {
		if c.Dir || c.Kind != snapdiff.Added {
			continue
		}
		var want, have unix.Stat_t
		err := cmp.Or(unix.Lstat(filepath.Join(snapshot, c.Path), &want), unix.Lstat(filepath.Join(live, c.Path), &have))
		if err != nil {
			return lost, &os.PathError{Op: "stat", Path: c.Path, Err: err}
		}
		if have.Nlink < want.Nlink {
			lost++
		}
	}
	return lost, nil
}

// makeBeneath creates the last directory of a path if it is missing, and accepts no symbolic link in it.
func makeBeneath(dir, below string) error {
	for rest := below; rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		dir = filepath.Join(dir, name)
		switch info, err := os.Lstat(dir); {
		case errors.Is(err, unix.ENOENT) && rest == "":
			return os.Mkdir(dir, 0o700)
		case err != nil || !info.IsDir():
			return errors.Join(err, fmt.Errorf("%q is no longer a directory: restore its parent", dir))
		}
	}
	return nil
}
