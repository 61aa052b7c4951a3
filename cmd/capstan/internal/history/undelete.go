package history

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// Outcome is what has become of a name that the live tree lacked.
type Outcome string

// Outcomes. A directory stands for all that is in it.
const (
	Restored Outcome = "restored"
	Missing  Outcome = "missing" // a dry run would restore it
	Renamed  Outcome = "renamed" // its file or directory still exists under another name
)

// Item reports one.
type Item struct {
	Outcome   Outcome `json:"outcome"`
	Path      string  `json:"path"` // where it is restored, or would be
	Directory bool    `json:"directory"`
}

// Result sums up a run.
type Result struct {
	From     string    `json:"from"` // the path in the snapshot
	Taken    time.Time `json:"taken"`
	Restored uint64    `json:"restored"` // items, also in a dry run
	Renamed  uint64    `json:"renamed"`
	Bytes    uint64    `json:"bytes"` // written
	Failures uint64    `json:"failures"`

	OwnersNotKept uint64 `json:"owners_not_kept,omitempty"` // only root can set them
	LinksNotKept  uint64 `json:"links_not_kept,omitempty"`  // files that are no longer linked to all their former names
	Fuller        Fuller `json:"fuller,omitzero"`

	SettingsHidden bool `json:"settings_hidden,omitempty"` // see extras.ErrNotShown
}

// Undelete brings back a deleted file or directory, or what a directory lacks. It replaces nothing.
type Undelete struct {
	At     time.Time // use no later snapshot; zero: any
	To     string    // a directory that receives the copy; "": its old place
	DryRun bool
	Jobs   int

	// The callbacks are not called concurrently.
	OnItem    func(Item)
	OnFailure func(path string, err error) // the run goes on
	// OnGatewayLeftOut, unless nil, receives each .s3 that is not brought back.
	OnGatewayLeftOut func(path string)
}

// Run uses the newest snapshot that has the path.
func (u *Undelete) Run(ctx context.Context, path string) (Result, error) {
	p, err := locate(path)
	if err != nil {
		return Result{}, err
	}
	defer p.close()
	all, err := p.snapshots(p.dirs)
	if err != nil {
		return Result{}, err
	}
	s, past, err := u.choose(ctx, p, all)
	if err != nil {
		return Result{}, err
	}
	defer past.Close()
	live, err := p.openLive()
	if err != nil {
		return Result{}, nofollow.Wrap(p.path, err)
	}
	defer live.Close()
	r := &run{Undelete: u, ctx: ctx, result: Result{From: s.path(), Taken: s.taken}}
	if u.At.IsZero() && past.Kind() == unix.S_IFDIR {
		if r.result.Fuller, err = findFuller(past, all[:slices.Index(all, s)]); err != nil {
			return Result{}, err
		}
	}
	switch {
	case live != nil && live.Kind() == unix.S_IFDIR && past.Kind() == unix.S_IFDIR:
		err = r.fillDirectory(past, live, p.path)
	case live != nil && u.To == "":
		err = fmt.Errorf("%q exists, and nothing is replaced: add --to DIR for a copy of %q", p.path, s.path())
	default:
		err = r.restoreOne(p, s, past)
	}
	switch {
	case err != nil:
	case r.result.Failures > 0:
		err = fmt.Errorf("%d entries were not restored", r.result.Failures)
	case live == nil && r.result.Fuller.justBefore:
		err = fmt.Errorf("%q may be incomplete: the snapshot may have been taken while it was being deleted", p.path)
	case r.result.OwnersNotKept > 0:
		err = fmt.Errorf("%d entries are back with your user or group, since only root can give them to others", r.result.OwnersNotKept)
	case r.result.SettingsHidden:
		err = fmt.Errorf("the files are back, but %w", extras.ErrNotShown)
	}
	return r.result, err
}

func (u *Undelete) choose(ctx context.Context, p *place, all []snapshot) (snapshot, *node, error) {
	if len(all) == 0 {
		return snapshot{}, nil, fmt.Errorf("no directory from %q up to %q has a snapshot that you may see; "+
			"if only a part of the file system is mounted here, try a mount of the whole", p.dirs[0].path, p.dirs[len(p.dirs)-1].path)
	}
	var denied error
	for _, s := range slices.Backward(all) {
		// Times are shown and typed in whole seconds.
		if !u.At.IsZero() && s.taken.Unix() > u.At.Unix() {
			continue
		}
		n, err := s.open(0)
		switch {
		case errors.Is(err, unix.EACCES):
			denied = err
		case n != nil || err != nil:
			return s, n, err
		case ctx.Err() != nil:
			return s, nil, ctx.Err()
		}
	}
	absent := fmt.Errorf("none of the %d snapshots has %q: the newest was taken at %s", len(all), p.path,
		all[len(all)-1].taken.Format(time.DateTime))
	if !u.At.IsZero() {
		absent = fmt.Errorf("no snapshot up to %s has %q: `capstan snap versions` lists those that do", u.At.Format(time.DateTime), p.path)
	}
	return snapshot{}, nil, errors.Join(absent, denied)
}

// restoreOne copies the path itself. In its old place, it also makes the missing directories above it.
func (r *run) restoreOne(p *place, s snapshot, past *node) error {
	names, into := p.dirs[0].below, &target{dir: p.dirs[0].node, path: p.dirs[0].path}
	// The entries of a removed volume live on for a while, but count as deleted.
	inTrash := len(names) > 0 && volume.BeingRemoved(into.path, names[0])
	if r.To != "" {
		to, err := r.openTo()
		if err != nil {
			return err
		}
		defer to.dir.Close()
		names, into = []string{filepath.Base(p.path)}, to
	} else if renamed, err := wasRenamed(past); err != nil {
		return nofollow.Wrap(s.path(), err)
	} else if renamed && !inTrash {
		return fmt.Errorf("%q was renamed or moved, not deleted: add --to DIR for a copy of %q", p.path, s.path())
	}
	if _, err := into.dir.StatEntry(names[0]); err == nil {
		return fmt.Errorf("%q exists, and nothing is replaced: choose another directory with --to", filepath.Join(into.path, names[0]))
	}
	parent, err := s.open(len(names))
	if parent == nil {
		return errors.Join(err, fmt.Errorf("%q cannot be opened any more", s.path()))
	}
	defer parent.Close()
	if r.DryRun {
		r.report(Item{Missing, filepath.Join(into.path, filepath.Join(names...)), past.Kind() == unix.S_IFDIR})
		return nil
	}
	r.only, r.keepsRenamed = names, r.To != "" || inTrash
	r.copyMissing(parent, into, names[:1])
	return r.ctx.Err()
}

func (r *run) openTo() (*target, error) {
	dir, err := nofollow.OpenTyped(r.To)
	if err != nil {
		return nil, fmt.Errorf("--to: %w", nofollow.Wrap(r.To, err))
	}
	return &target{dir: dir, path: r.To}, nil
}
