package snapsync

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Mirror keeps Target up to date with Source. Its only state is snapshots on both sides:
//
//   - A round takes a snapshot of the source, applies the diff from the last common one to the target,
//     and takes a snapshot of the same name there.
//   - Before that it restores the target's last one, which undoes whatever an interrupted round has done.
//   - The first round is a plain copy, which resumes from the same snapshot of the source.
type Mirror struct {
	Copier
	Source, Target string
	Keep           int // snapshots at the target
}

// MaxKeep leaves room for the snapshots that a round takes.
const MaxKeep = 1000

// Status is how far the target is.
type Status struct {
	Snapshot   string    `json:"snapshot"`    // the newest whole one at the target
	Taken      time.Time `json:"taken"`       // when the source was so
	LagSeconds float64   `json:"lag_seconds"` // since then
	Work                 // of the round
}

// prefix begins the names of the snapshots of this pair of directories.
func (m *Mirror) prefix() (string, error) {
	var ids [2]string
	for i, dir := range [...]string{m.Source, m.Target} {
		var st unix.Stat_t
		_, err := SnapDir(dir)
		if err = cmp.Or(err, unix.Stat(dir, &st), Xattr(dir, "ceph.cluster_fsid", "%s", &ids[i])); err != nil {
			return "", err
		}
		ids[i] += fmt.Sprint(":", st.Ino)
	}
	return fmt.Sprintf("mirror-%.4x-", sha256.Sum256([]byte(ids[0]+" "+ids[1]))), nil
}

// Status needs only the target, so it works while the source is down.
func (m *Mirror) Status() (s Status, _ error) {
	list, err := List(m.Target, "mirror-")
	for _, snap := range list {
		if taken, err := time.Parse(timeLayout, snap.Name[max(0, len(snap.Name)-len(timeLayout)):]); err == nil {
			s = Status{Snapshot: snap.Path, Taken: taken, LagSeconds: time.Since(taken).Seconds()}
		}
	}
	if err == nil && s.Snapshot == "" {
		err = fmt.Errorf("no mirror has completed a round in %q", m.Target)
	}
	return s, err
}

// lock keeps a second mirror out of the target. A directory's flock holds only on one host, so it locks
// a file beside the target, unless that is the root of its mount.
func (m *Mirror) lock() (*os.File, error) {
	target, err := filepath.Abs(m.Target)
	if err != nil {
		return nil, err
	}
	name := filepath.Join(filepath.Dir(target), "."+filepath.Base(target)+".mirror-lock")
	flags := os.O_RDWR | os.O_CREATE | unix.O_NOFOLLOW
	if _, err := SnapDir(filepath.Dir(target)); err != nil {
		name, flags = target, os.O_RDONLY
	}
	f, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("another mirror is writing to %q: lock %q: %w", m.Target, name, err), f.Close())
	}
	return f, nil
}

// Round brings the target to the present.
func (m *Mirror) Round(ctx context.Context) (s Status, err error) {
	if _, err := SnapDir(m.Source); err != nil {
		return s, err
	}
	if inside, err := m.targetInSource(ctx); err != nil || inside {
		return s, cmp.Or(err, fmt.Errorf("the target %q is the source, or lies inside it", m.Target))
	}
	if _, err := SnapDir(filepath.Dir(filepath.Clean(m.Target))); err == nil {
		if err := os.Mkdir(m.Target, 0o700); err != nil && !errors.Is(err, unix.EEXIST) {
			return s, err
		}
	}
	prefix, err := m.prefix()
	if err != nil {
		return s, err
	}
	lock, err := m.lock()
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	work, err := m.advance(ctx, prefix)
	if err == nil {
		s, err = m.Status()
	}
	s.Work = work
	return s, err
}

func (m *Mirror) advance(ctx context.Context, prefix string) (work Work, _ error) {
	sources, sourceErr := List(m.Source, prefix)
	targets, targetErr := List(m.Target, prefix)
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		return work, err
	}
	if len(targets) == 0 {
		work, err := m.copyFirst(ctx, prefix, sources)
		if err != nil || len(sources) == 0 {
			return work, err
		}
		later, err := m.advance(ctx, prefix) // the snapshot was that of an earlier run
		later.OwnersNotKept += work.OwnersNotKept
		return later, err
	}
	last := targets[len(targets)-1]
	i := slices.IndexFunc(sources, func(s Snapshot) bool { return s.Name == last.Name })
	if i < 0 {
		return work, fmt.Errorf("the snapshot %q was deleted from the source, so its changes are unknown: mirror into an empty directory", last.Name)
	}
	common := sources[i]
	if err := remove(slices.Delete(sources, i, i+1)...); err != nil {
		return work, err
	}
	next, err := take(m.Source, stamped(prefix))
	if err == nil {
		if work, err = m.update(ctx, last, common, next, true); errors.Is(err, unix.EXDEV) {
			work, err = m.update(ctx, last, common, next, false)
		}
	}
	if err == nil {
		_, err = take(m.Target, next.Name)
	}
	if err != nil {
		return work, err
	}
	return work, remove(append(targets[:max(0, len(targets)+1-m.Keep)], common)...)
}

func (m *Mirror) update(ctx context.Context, last, common, next Snapshot, renames bool) (Work, error) {
	const scratch = "undone-by-mirror-"
	_, restoreErr := m.restore(ctx, last.Path, scratch, true)
	undone, err := List(m.Target, scratch)
	if err = cmp.Or(restoreErr, err, remove(undone...)); err != nil {
		return Work{}, err
	}
	return m.apply(ctx, common.Path, next.Path, m.Target+"/", renames)
}

func (m *Mirror) copyFirst(ctx context.Context, prefix string, begun []Snapshot) (work Work, err error) {
	if len(begun) == 0 {
		var entries uint64
		if err := Xattr(m.Target, "ceph.dir.entries", "%d", &entries); err != nil || entries > 0 {
			return work, cmp.Or(err, fmt.Errorf("the target %q is not empty, and is no mirror of %q", m.Target, m.Source))
		}
		first, err := take(m.Source, stamped(prefix))
		if begun = append(begun, first); err != nil {
			return work, err
		}
	}
	if work, err = m.run(ctx, begun[0].Path, m.Target+"/", nil); err == nil {
		_, err = take(m.Target, begun[0].Name)
	}
	return work, err
}
