package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/wire"
)

// A clone is built as /volumes/.clone.NAME/ATTEMPT, and renamed when it is whole. Each attempt first
// discards the earlier ones, which then cannot be renamed any more.
const (
	clonePrefix = ".clone."
	sourceXattr = "trusted.capstan.source"
)

// ErrCloning means that the clone goes on in the background. Repeat the call.
var ErrCloning = errors.New("is still being cloned")

// Source is what a new volume is a clone of. At most one field is set.
type Source struct {
	Snapshot string // an ID
	Volume   string
}

func (s Source) String() string { return s.Snapshot + s.Volume }

func (t *tree) checkSource(dir wire.Ino, want Source) error {
	got, err := t.Getxattr(t.caller(), dir, sourceXattr)
	if errors.Is(err, syscall.ENODATA) || err == nil && string(got) != want.String() {
		return fmt.Errorf("%w, and is no clone of %q", ErrExists, want)
	}
	return err
}

// clone outlasts ctx, since a large volume takes longer than any caller waits.
func (m *Manager) clone(ctx context.Context, spec Spec) error {
	background := context.WithoutCancel(ctx)
	done := m.clones.DoChan(spec.Name, func() (any, error) {
		err := m.withTree(background, func(t *tree) error { return m.cloneNow(t, spec) })
		if err != nil && ctx.Err() != nil {
			m.env.Log.Warn().Err(err).Str("volume", spec.Name).Msg("the clone has failed")
		}
		return nil, err
	})
	select {
	case result := <-done:
		return result.Err
	case <-ctx.Done():
		return ErrCloning
	}
}

func (m *Manager) cloneNow(t *tree, spec Spec) error {
	from, release, err := t.openSource(spec)
	if err != nil {
		return err
	}
	var attempts, dir client.Entry
	attempt := fmt.Sprintf("%016x", rand.Uint64())
	top, err := t.lookup(wire.RootIno, volumesDir)
	if err == nil {
		attempts, err = t.mkdir(top.Ino, clonePrefix+spec.Name, 0o700)
	}
	if err != nil {
		return errors.Join(err, release())
	}
	if err = m.discardAttempts(t, top.Ino, attempts.Ino); err == nil {
		dir, err = t.mkdir(attempts.Ino, attempt, 0o700)
	}
	if err == nil {
		err = t.setLimits(dir.Ino, spec)
	}
	if err == nil {
		var totals snapclone.Totals
		if totals, err = snapclone.Tree(t.ctx, t.Client, from, dir.Ino); totals.LeftOut > 0 || totals.SettingsHidden {
			m.env.Log.Warn().Str("volume", spec.Name).Str("reason", cmp.Or(totals.WhyLeftOut, "an older rank")).
				Msg("the clone lacks some quotas, layouts or flags")
		}
	}
	if err = errors.Join(err, release()); err == nil {
		err = t.Setxattr(t.caller(), dir.Ino, sourceXattr, []byte(spec.Source.String()), 0)
	}
	if err == nil {
		err = t.Rename(t.caller(), attempts.Ino, attempt, top.Ino, spec.Name, wire.RenameNoReplace)
	}
	return errors.Join(err, m.discardAttempts(t, top.Ino, attempts.Ino), t.Rmdir(t.caller(), top.Ino, clonePrefix+spec.Name))
}

// openSource returns the root of a snapshot. For a volume it takes one, which release deletes.
func (t *tree) openSource(spec Spec) (root wire.Ino, release func() error, _ error) {
	fits := func(bytes uint64) error {
		if bytes > spec.Size {
			return fmt.Errorf("%w: %q has %s", ErrTooSmall, spec.Source, report.Size(bytes))
		}
		return nil
	}
	if spec.Source.Snapshot != "" {
		s, dir, _, err := t.openSnapshot(spec.Source.Snapshot)
		if err = cmp.Or(err, fits(s.Bytes)); err != nil {
			return 0, nil, err
		}
		e, err := t.lookup(client.SnapDir(dir), s.Name)
		return e.Ino, func() error { return nil }, err
	}
	if err := CheckName(spec.Source.Volume); err != nil {
		return 0, nil, err
	}
	info, dir, err := t.open(spec.Source.Volume)
	if err = cmp.Or(err, fits(info.Used)); err != nil {
		return 0, nil, fmt.Errorf("its source %s: %w", info.Name, err)
	}
	name := "clone-" + spec.Name
	e, err := t.mkdir(client.SnapDir(dir), name, 0o700)
	return e.Ino, func() error { return t.Rmdir(t.caller(), client.SnapDir(dir), name) }, err
}

func (m *Manager) discardAttempts(t *tree, top, attempts wire.Ino) error {
	entries, _, err := t.readDir(attempts, 0, deleteBatch)
	for _, e := range entries {
		err = errors.Join(err, t.Rename(t.caller(), attempts, e.Name, top, removedName("clone", e.Ino), 0))
	}
	if err != nil || len(entries) == 0 {
		return err
	}
	_, err = m.env.MonCommand(t.ctx, "trash", "filled")
	return err
}
