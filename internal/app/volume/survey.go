package volume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/wire"
)

// maxSurveyed limits the names that a survey reads.
const maxSurveyed = 100_000

// Survey is what /volumes holds. It has no usage, which would cost a request for every volume.
type Survey struct {
	Own         int      // volumes with a directory in /volumes
	Adopted     []Info   // without amounts; some have a Problem
	Removed     int      // whose files are still there
	Interrupted []string // the volumes that these clones were to become
	Partial     bool     // a limit has kept some from being checked
	Untrusted   error    // why /volumes is refused, if it has volumes
}

// TakeSurvey changes nothing. It checks at most limit adopted volumes and clones.
func TakeSurvey(ctx context.Context, c *client.Client, limit int) (s Survey, _ error) {
	t := &tree{Client: c, ctx: ctx}
	defer t.close()
	top, err := t.top()
	if missing(err) {
		return s, nil
	}
	if errors.Is(err, ownrecords.ErrUntrusted) {
		used, lookErr := t.hasVolumes(top, limit)
		if used {
			s.Untrusted = err
		}
		return s, lookErr
	}
	var entries []client.DirEntry
	if err == nil {
		entries, _, err = t.readDir(top.Ino, 0, maxSurveyed)
	}
	if err != nil {
		return s, fmt.Errorf("list /%s: %w", volumesDir, err)
	}
	s.Partial = len(entries) == maxSurveyed
	slices.SortFunc(entries, func(a, b client.DirEntry) int { return strings.Compare(a.Name, b.Name) })
	for _, e := range entries {
		name, isClone := strings.CutPrefix(e.Name, clonePrefix)
		switch {
		case isRemoved(e):
			s.Removed++
		case CheckName(name) != nil:
		case isDir(e.Mode) && !isClone:
			s.Own++
		case limit == 0:
			s.Partial = true
		case isDir(e.Mode):
			limit--
			err = s.checkClone(t, top.Ino, name)
		case isLink(e.Mode) && !isClone:
			limit--
			err = s.checkAdopted(t, name)
		}
		if err != nil && !missing(err) {
			return s, fmt.Errorf("%s: %w", Path(e.Name), err)
		}
	}
	return s, nil
}

// hasVolumes looks at so many entries of a /volumes that is refused. A site without volumes may use that
// name for its own files.
func (t *tree) hasVolumes(top client.Entry, limit int) (bool, error) {
	if !isDir(top.Attr.Mode) {
		return false, nil
	}
	entries, _, err := t.readDir(top.Ino, 0, limit)
	if err != nil {
		return false, fmt.Errorf("list /%s: %w", volumesDir, err)
	}
	for _, e := range entries {
		if is, err := t.looksLikeVolume(top.Ino, e.Name); is || err != nil && !missing(err) {
			return is, err
		}
	}
	return false, nil
}

func (t *tree) looksLikeVolume(top wire.Ino, name string) (bool, error) {
	e, err := t.lookup(top, name)
	switch {
	case err != nil:
		return false, err
	case isLink(e.Attr.Mode):
		target, err := t.Readlink(t.caller(), e.Ino)
		return strings.HasPrefix(target, recordPrefix), err
	case isDir(e.Attr.Mode):
		limit, _, err := t.Quota(t.caller(), e.Ino)
		return limit.Bytes != 0, err
	}
	return false, nil
}

func (s *Survey) checkAdopted(t *tree, name string) error {
	target, err := t.readLink(name)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	r, damage := decodeRecord(target)
	info := Info{Name: name, Path: r.path, Dir: r.dir, Adopted: true, ReadOnly: r.readOnly, Snapshot: r.source}
	switch {
	case errors.Is(damage, ErrNotFound):
		return nil
	case damage != nil:
		info.Problem = damage.Error()
	default:
		info, err = t.locateAdopted(info)
	}
	s.Adopted = append(s.Adopted, info)
	return err
}

// checkClone relies on the maker's lock, which it takes before it makes an attempt, and keeps until
// that is gone.
func (s *Survey) checkClone(t *tree, top wire.Ino, name string) error {
	dir, err := t.lookup(top, clonePrefix+name)
	if err != nil {
		return err
	}
	attempts, _, err := t.readDir(dir.Ino, 0, 1)
	if err != nil || len(attempts) == 0 {
		return err
	}
	if locked, err := t.isLocked(dir.Ino); err != nil || locked {
		return err
	}
	if _, err := t.lookup(dir.Ino, attempts[0].Name); err != nil {
		return err
	}
	s.Interrupted = append(s.Interrupted, name)
	return nil
}

func (t *tree) isLocked(dir wire.Ino) (bool, error) {
	f, err := t.Open(t.caller(), dir, syscall.O_RDONLY|syscall.O_DIRECTORY, false)
	if err != nil {
		return false, err
	}
	defer t.Release(f)
	held, err := t.Getlk(t.caller(), f, wire.FileLock{Type: wire.LockWrite, Flock: true, End: math.MaxInt64})
	return held.Type != wire.LockUnlock, err
}
