package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/wire"
)

// A clone is built as /volumes/.clone.NAME/ATTEMPT, and renamed when it is whole. Its maker holds a
// file lock on .clone.NAME, which ends with its session. Whoever gets that lock discards the earlier
// attempts, which then cannot be renamed any more.
const clonePrefix = ".clone."

// ClonePath returns where the clone that is to become a volume is built.
func ClonePath(name string) string { return Path(clonePrefix + name) }

// ErrCloning means that the clone goes on in the background. Repeat the call.
var ErrCloning = errors.New("is still being cloned")

// attempt is one try to make a clone. Its directory's name records which snapshot it may have taken.
type attempt struct {
	volume string
	nonce  uint64
	source wire.Ino // the live directory that it snapshots, or 0
}

const attemptFormat = "%016x-%x"

func (a attempt) dirName() string { return fmt.Sprintf(attemptFormat, a.nonce, uint64(a.source)) }

// snapshotName has the nonce, so that it is never that of a user's snapshot.
func (a attempt) snapshotName() string { return fmt.Sprintf("clone-%s-%016x", a.volume, a.nonce) }

// parseAttempt gives no source for a directory of version 0.3.0.
func parseAttempt(volume, dirName string) attempt {
	a := attempt{volume: volume}
	if _, err := fmt.Sscanf(dirName, attemptFormat, &a.nonce, (*uint64)(&a.source)); err != nil {
		return attempt{volume: volume}
	}
	return a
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
	from, err := m.findOrigin(t, spec)
	if err != nil {
		return err
	}
	top, err := t.makeTop()
	if err != nil {
		return err
	}
	layout, err := t.layoutValue(top, spec.Layout)
	if err != nil {
		return err
	}
	attempts, err := t.mkdir(top, clonePrefix+spec.Name, 0o700)
	if err != nil {
		return err
	}
	w := &workshop{tree: t, manager: m, volume: spec.Name, top: top, dir: attempts.Ino}
	return w.use(func() error { return w.build(spec, from, layout) })
}

// workshop is the directory .clone.NAME.
type workshop struct {
	*tree
	manager  *Manager
	volume   string
	top, dir wire.Ino
}

// use runs work in the empty directory, and removes that afterwards. It fails with ErrCloning while
// somebody else uses it.
func (w *workshop) use(work func() error) error {
	unlock, err := w.lock(w.dir)
	if errors.Is(err, syscall.EAGAIN) {
		return ErrCloning
	}
	if err != nil {
		return err
	}
	defer unlock()
	if err := w.discardAttempts(); err != nil {
		return err
	}
	return errors.Join(work(), w.discardAttempts(), w.Rmdir(w.caller(), w.top, clonePrefix+w.volume))
}

func (w *workshop) build(spec Spec, from origin, layout string) error {
	a := attempt{volume: w.volume, nonce: rand.Uint64()}
	if from.isLive() {
		a.source = from.dir
	}
	dir, err := w.mkdir(w.dir, a.dirName(), 0o700)
	if err != nil {
		return err
	}
	if from.isLive() {
		if from.dir, err = w.takeSnapshot(a); err != nil {
			return err
		}
	}
	if err := w.setLayout(dir.Ino, layout); err != nil {
		return err
	}
	if err := w.fill(dir.Ino, spec, from); err != nil {
		return err
	}
	if err := w.dropSnapshot(a); err != nil {
		return err
	}
	return w.Rename(w.caller(), w.dir, a.dirName(), w.top, w.volume, wire.RenameNoReplace)
}

func (w *workshop) takeSnapshot(a attempt) (root wire.Ino, _ error) {
	if err := w.Sync(w.ctx); err != nil { // the attempt's name must be durable first
		return 0, err
	}
	e, err := w.mkdir(client.SnapDir(a.source), a.snapshotName(), 0o700)
	return e.Ino, err
}

func (w *workshop) dropSnapshot(a attempt) error {
	if a.source == 0 {
		return nil
	}
	_, err := w.lookup(a.source, ".")
	if err == nil {
		err = w.Rmdir(w.caller(), client.SnapDir(a.source), a.snapshotName())
	}
	if missing(err) {
		return nil
	}
	return err
}

// fill sets the limits beforehand only if the origin may be too large for them.
func (w *workshop) fill(dir wire.Ino, spec Spec, from origin) error {
	if !from.sureToFit(spec) {
		if err := w.setLimits(dir, spec); err != nil {
			return err
		}
	}
	totals, err := snapclone.TreeInPool(w.ctx, w.Client, from.dir, dir, spec.Layout.Pool)
	if totals.LeftOut > 0 || totals.SettingsHidden {
		w.manager.env.Log.Warn().Str("volume", spec.Name).Str("reason", cmp.Or(totals.WhyLeftOut, "an older rank")).
			Msg("the clone lacks some quotas, layouts or flags")
	}
	if err != nil {
		return err
	}
	if err := w.setLimit(dir, wire.QuotaBytesXattr, 0, 0); err != nil { // the xattr counts, and the clone may be full
		return err
	}
	if err := w.Setxattr(w.caller(), dir, SourceXattr, []byte(spec.Source.String()), 0); err != nil {
		return err
	}
	_, used, err := w.Quota(w.caller(), dir)
	if err != nil {
		return err
	}
	if spec.MaxFiles == nil && used.Files > spec.maxFiles() {
		spec.MaxFiles = &from.limit.Files
	}
	return w.setLimits(dir, spec)
}

func (w *workshop) discardAttempts() error {
	entries, _, err := w.readDir(w.dir, 0, deleteBatch)
	if err != nil || len(entries) == 0 {
		return err
	}
	for _, e := range entries {
		if err := w.dropSnapshot(parseAttempt(w.volume, e.Name)); err != nil {
			return err
		}
		if err := w.Rename(w.caller(), w.dir, e.Name, w.top, removedName("clone", e.Ino), 0); err != nil {
			return err
		}
	}
	return w.manager.wakeReaper(w.ctx)
}

// Tidy removes what a crash has left and no repeated call has cleaned up: parts of clones with their
// snapshots, and deleted snapshots without readers. cloning says that it has left a clone alone,
// whose maker is alive or not evicted yet.
func (m *Manager) Tidy(ctx context.Context) (cloning bool, _ error) {
	err := m.withTree(ctx, func(t *tree) error {
		top, entries, err := t.listTop()
		if err != nil {
			return err
		}
		for _, e := range entries {
			name, isClone := strings.CutPrefix(e.Name, clonePrefix)
			if !isClone || !isDir(e.Mode) || CheckName(name) != nil {
				continue
			}
			failure := m.discardClone(t, top, name)
			if errors.Is(failure, ErrCloning) {
				cloning = true
			} else if failure != nil && !missing(failure) {
				err = errors.Join(err, fmt.Errorf("discard %s: %w", Path(e.Name), failure))
			}
		}
		return errors.Join(err, m.deleteMarkedSnapshots(t))
	})
	return cloning, err
}

func (m *Manager) discardClone(t *tree, top wire.Ino, name string) error {
	attempts, err := t.lookup(top, clonePrefix+name)
	if err != nil {
		return err
	}
	w := &workshop{tree: t, manager: m, volume: name, top: top, dir: attempts.Ino}
	return w.use(func() error {
		m.env.Log.Info().Str("volume", name).Msg("discarded an interrupted clone")
		return nil
	})
}
