package snapsync

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// Mirror keeps Target up to date with Source. Its only state is snapshots on both sides (history.go):
//
//   - A round takes a snapshot of the source, applies the changes since the last common one to the target,
//     and takes a snapshot there (round.go). It compares that snapshot with the source (seal.go).
//   - Before that it returns the target to the common one. What that undoes stays in a snapshot.
//   - A round that cannot copy something notes its path, and the next one tries again.
//   - The first round is a plain copy, which resumes from the same snapshot of the source.
type Mirror struct {
	Copier
	Source, Target string
	Keep           int  // snapshots at the target
	KeepIsDefault  bool // the number that an earlier round was given replaces Keep
	Snapshots      bool // copy the source's own too
	Overwrite      bool // accept a target that has other work

	OnLowerKeep func(old int) // is told if Keep is less than an earlier round was given; may be nil
}

// MaxKeep leaves room for the snapshots that a round takes.
const MaxKeep = 1000

// ErrIncomplete ends a round that has finished, but lacks something.
var ErrIncomplete = errors.New("the round is incomplete")

// Status is how far the target is.
type Status struct {
	Snapshot   string    `json:"snapshot"`    // of the last finished round at the target
	Taken      time.Time `json:"taken"`       // when the source was so
	LagSeconds float64   `json:"lag_seconds"` // since then
	// Lacks has the paths at which that snapshot differs from the source. Those with a slash at the end
	// include all below them.
	Lacks    []string `json:"lacks,omitempty"`
	Promoted bool     `json:"promoted,omitempty"`
	// LacksSnapshots names the first of the source's snapshots that the round has left out, or has copied in part.
	LacksSnapshots []string `json:"lacks_snapshots,omitempty"`

	// The rest is about one round.
	Work
	Undone
	Carried int      `json:"carried_snapshots,omitempty"`
	Deleted []string `json:"deleted_snapshots,omitempty"` // of interrupted rounds, to make room
	// UndoneDuringRound are the snapshots that keep what others have changed in the target while the round ran.
	UndoneDuringRound []string `json:"undone_during_round,omitempty"`
	// OtherMounts are the mountpoints below the source. Its snapshots have nothing of those file systems.
	OtherMounts []string `json:"other_mounts,omitempty"`
	// DeletedCopies are the target's copies of snapshots that the source no longer has.
	DeletedCopies []string `json:"deleted_copies,omitempty"`
	// KeptSchedules are the directories of the target whose schedules go on after a switch, and differ from the source's.
	KeptSchedules []string `json:"kept_schedules,omitempty"`
}

// Undone is what a command has taken back at the target.
type Undone struct {
	UndoneIn      string `json:"undone_in,omitempty"`   // the snapshot that has it
	UndoneBase    string `json:"undone_base,omitempty"` // after a switch: one that lacks only that
	UndoneChanges int    `json:"undone_changes,omitempty"`
}

// Status needs only the target, so it works while the source is down.
func (m *Mirror) Status() (s Status, _ error) {
	target, err := openLive(m.Target)
	if err != nil {
		return s, err
	}
	defer target.close()
	err = s.read(target)
	return s, err
}

func (s *Status) read(target *liveDir) error {
	h, err := target.history()
	last := h.received("").last()
	if err != nil || last.ID == 0 {
		return cmp.Or(err, fmt.Errorf("no mirror has completed a round in %q", target.path))
	}
	lacks, lacksErr := target.lacksOf(last)
	leftOut, leftOutErr := target.leftOutOf(last)
	promoted, promotedErr := target.notesPromotion(last)
	s.Snapshot, s.Taken = last.Path, mirrorname.Parse(last.Name).Taken
	s.LagSeconds = time.Since(s.Taken).Seconds()
	s.Lacks = lacks.Paths()
	s.LacksSnapshots = leftOut
	s.Promoted = promoted || h.promotion(last).ID != 0
	return cmp.Or(lacksErr, leftOutErr, promotedErr)
}

// pairOf names a source and a target, in that order.
func pairOf(source, target *liveDir) (string, error) {
	ours, sourceErr := source.cluster()
	theirs, targetErr := target.cluster()
	sum := sha256.Sum256(fmt.Appendf(nil, "%s:%d %s:%d", ours, source.Ino, theirs, target.Ino))
	return fmt.Sprintf("%.4x", sum), cmp.Or(sourceErr, targetErr)
}

// lock keeps a second mirror out of a target. A directory's flock holds only on one host, so it locks a
// file beside the target, unless that is the root of its mount.
func (d *liveDir) lock() (*node, error) {
	f, err := d.openLock()
	if err != nil {
		return nil, nofollow.Wrap("lock "+d.path, err)
	}
	if err = unix.Flock(f.FD, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, fmt.Errorf("another mirror is writing to %q: stop it; if its host is down, try again in a minute (%w)", d.path, err)
	}
	return f, nil
}

func (d *liveDir) openLock() (*node, error) {
	const flags = unix.O_RDWR | unix.O_CREAT | unix.O_NOFOLLOW | unix.O_NONBLOCK
	path, pathErr := realPath(d.node)
	cluster, clusterErr := d.cluster()
	parent, err := d.Open("..", unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	switch err = cmp.Or(pathErr, clusterErr); {
	case err != nil:
		return nil, err
	case parent.Dev == d.Dev && parent.Ino != d.Ino:
		return nofollow.OpenAt(parent.FD, "."+filepath.Base(path)+".mirror-lock", flags, 0o600)
	case os.Geteuid() == 0: // any user could lock the directory
		if f, err := nofollow.OpenAt(unix.AT_FDCWD, fmt.Sprintf("/run/capstan-mirror.%s.%d", cluster, d.Ino), flags, 0o600); err == nil {
			return f, nil
		}
	}
	return d.Open(".", unix.O_RDONLY)
}

// Round brings the target to the present. Its Status also says what a failed round has done.
func (m *Mirror) Round(ctx context.Context) (_ Status, err error) {
	if err := treecopy.CheckOptions(m.Jobs, m.SkipXattrs); err != nil {
		return Status{}, err
	}
	r := &round{Mirror: m, ctx: ctx}
	if r.source, err = openLive(m.Source); err != nil {
		return Status{}, err
	}
	defer r.source.close()
	if r.target, err = m.openTarget(ctx, r.source); err != nil {
		return Status{}, err
	}
	defer r.target.close()
	lock, err := r.target.lock()
	if err != nil {
		return Status{}, err
	}
	defer lock.Close()
	if r.status.OtherMounts, err = r.source.mountsBelow(); err != nil {
		return Status{}, err
	}
	if err := r.run(); err != nil {
		return r.status, err
	}
	switch err = r.status.read(r.target); {
	case err != nil:
	case len(r.status.Lacks) > 0:
		err = fmt.Errorf("%w: it lacks %d entries, which the next one will try again", ErrIncomplete, len(r.status.Lacks))
	case len(r.leftOut) > 0:
		err = fmt.Errorf("%w: %d of the source's snapshots are missing or not whole", ErrIncomplete, len(r.leftOut))
	}
	return r.status, err
}

// openTarget creates it if it is missing.
func (m *Mirror) openTarget(ctx context.Context, source *liveDir) (*liveDir, error) {
	target, err := openLive(m.Target)
	if errors.Is(err, unix.ENOENT) {
		return m.createTarget(ctx, source)
	} else if err != nil {
		return nil, err
	}
	// Only the first round searches for a hidden overlap, because it reads the whole source anyway.
	h, err := target.history()
	if err == nil {
		err = m.checkOutside(ctx, source, target, len(h) == 0)
	}
	if err == nil {
		var inside bool
		if inside, err = m.holds(ctx, target, source, len(h) == 0); inside {
			err = fmt.Errorf("the source %q lies inside the target, which is not empty", m.Source)
		}
	}
	if err != nil {
		target.close()
		return nil, err
	}
	return target, nil
}

func (m *Mirror) checkOutside(ctx context.Context, source, dir *liveDir, search bool) error {
	inside, err := m.holds(ctx, source, dir, search)
	if inside {
		return fmt.Errorf("the target %q is the source, or lies inside it", m.Target)
	}
	return err
}

func (m *Mirror) createTarget(ctx context.Context, source *liveDir) (*liveDir, error) {
	above, name := splitLast(m.Target)
	parent, err := openLive(cmp.Or(above, "."))
	if err != nil {
		return nil, err
	}
	defer parent.close()
	if err := m.checkOutside(ctx, source, parent, true); err != nil {
		return nil, err
	}
	err = nofollow.Call("mkdir", func() error { return unix.Mkdirat(parent.FD, name, 0o700) })
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, nofollow.Wrap(m.Target, err)
	}
	n, err := parent.Descend([]string{name})
	if err != nil {
		return nil, nofollow.Wrap(m.Target, err)
	}
	return liveDirOf(n, m.Target)
}
