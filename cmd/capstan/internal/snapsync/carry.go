package snapsync

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// ScheduledPrefix begins the name of each snapshot that a schedule has taken.
const ScheduledPrefix = "scheduled-"

// carrySnapshots gives the target the source's own snapshots before next, and deletes its copies of
// those that are gone. The copies from another source stay.
func (r *round) carrySnapshots(next Snapshot) error {
	sources, sourceErr := r.source.list(func(name string) bool { return !inHistory(name) })
	targets, targetErr := r.target.list(func(string) bool { return true })
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		return err
	}
	wanted := map[string]lineage{}
	for _, s := range sources {
		l, err := r.source.lineageOf(s)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ESTALE) { // a schedule has just deleted the snapshot
			continue
		} else if err != nil {
			return err
		}
		wanted[s.Name] = l
	}
	partial := map[string]Snapshot{} // the copies that lack something
	room := wire.MaxSnapshots - r.Keep - maxUndone - spareSnapshots
	for _, s := range targets {
		if inHistory(s.Name) {
			continue
		}
		kept, err := r.target.lineageOf(s)
		if err != nil {
			return err
		}
		isOther := kept.carried != "" && kept.carried != wanted[s.Name].taken
		if !isOther || cmp.Or(kept.carrier, history(targets).pairAfter(s), r.pair) != r.pair {
			if original, exists := wanted[s.Name]; exists && kept.carried == original.taken && kept.partial {
				partial[s.Name] = s
				continue
			} else if exists {
				r.checkNamesake(s, kept, original)
			}
			delete(wanted, s.Name)
			room--
			continue
		}
		if err := r.target.remove(s); err != nil {
			return err
		}
		r.status.DeletedCopies = append(r.status.DeletedCopies, s.Path)
	}
	for _, s := range sources {
		switch {
		case wanted[s.Name].taken == "" || s.ID > next.ID:
		case room <= 0:
			r.leftOut = append(r.leftOut, s.Name)
			r.OnFailure(s.Path, errors.New("the target has no room for more snapshots"))
		default:
			room--
			if err := r.carry(s, wanted[s.Name], partial[s.Name]); err != nil {
				return err
			}
		}
	}
	return r.carryProtection(sources)
}

// checkNamesake reports a snapshot of the target that keeps the source's snapshot of that name from being copied.
// That is no loss if both have one original, as after a switch, or if a schedule has taken the target's snapshot.
func (r *round) checkNamesake(s Snapshot, kept, wanted lineage) {
	if sameOriginal(kept, wanted) || kept.carried == "" && strings.HasPrefix(s.Name, ScheduledPrefix) {
		return
	}
	what := "this snapshot of the target"
	if kept.carried != "" {
		what = "this copy from an earlier source"
	}
	r.leftOut = append(r.leftOut, s.Name)
	r.OnFailure(s.Path, errors.New(what+" has the name of a snapshot of the source: delete it, so that the snapshot is copied"))
}

// carry copies a snapshot of the source. Only a whole copy replaces an earlier, partial copy.
func (r *round) carry(s Snapshot, original lineage, partial Snapshot) error {
	if err := r.advance(s); err != nil {
		return err
	}
	if partial.ID != 0 {
		if !r.doubts.IsEmpty() {
			r.leftOut = append(r.leftOut, s.Name)
			return nil
		}
		if err := r.target.remove(partial); err != nil {
			return err
		}
	}
	err := r.seal(func() (string, error) {
		return s.Name, cmp.Or(r.noteLacks(), r.target.noteCarried(original.copiedBy(r.pair)))
	})
	if err == nil {
		r.status.Carried++
	}
	if !r.doubts.IsEmpty() {
		r.leftOut = append(r.leftOut, s.Name)
	}
	return errors.Join(err, r.target.noteCarried(lineage{}))
}

// carryProtection protects the copies of protected snapshots, which only root can do. It ends no protection.
func (r *round) carryProtection(sources []Snapshot) error {
	if os.Geteuid() != 0 || !r.target.isCurrent() {
		return nil
	}
	for _, s := range sources {
		wanted, sourceErr := r.source.isProtected(s.Name)
		has, targetErr := r.target.isProtected(s.Name)
		err := cmp.Or(sourceErr, targetErr)
		if err == nil && wanted && !has {
			err = unix.Lsetxattr(r.target.pinned(s.Name), wire.SnapProtectedXattr, []byte("1"), 0)
		}
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) { // else one side lacks the snapshot
			return fmt.Errorf("protect %q: %w", r.target.shown(s.Name), err)
		}
	}
	return nil
}

func (d *liveDir) isProtected(name string) (bool, error) {
	root, err := d.open(name)
	if err != nil {
		return false, err
	}
	defer root.Close()
	value, _, err := root.GetXattr(wire.SnapProtectedXattr)
	return value == "1", err
}

// carrySchedules gives the target those of the source, paused. Snapshots during a round would show no
// state of the source, and keep directories from being removed. The target's own go on. After a
// switch, those are the running ones that differ from the source's, which might keep fewer snapshots.
func (r *round) carrySchedules(next Snapshot) {
	fail := func(path string, err error) {
		r.doubts.Add(path, false)
		r.OnFailure(path, nofollow.Wrap("snapshot schedule", err))
	}
	want, sourceErr := r.source.schedules()
	have, targetErr := r.target.schedules()
	if err := cmp.Or(sourceErr, targetErr); err != nil {
		fail("", err)
		return
	}
	if !r.source.isCurrent() || !r.target.isCurrent() {
		r.status.SettingsHidden = !treecopy.SkipsSettings(r.SkipXattrs)
		return
	}
	r.status.KeptSchedules = nil // a round may come here twice
	for path, old := range have {
		if _, stays := want[path]; !stays && old.Paused {
			want[path] = wire.SnapSchedule{}
		}
	}
	for _, path := range slices.Sorted(maps.Keys(want)) {
		s := want[path]
		old, exists := have[path]
		s.Paused = true
		isOwn := exists && !old.Paused && (!r.switched || !sameButForPause(s, old))
		if isOwn && r.switched {
			r.status.KeptSchedules = append(r.status.KeptSchedules, filepath.Join(r.target.path, path))
		}
		if s == old || isOwn || r.ctx.Err() != nil {
			continue
		}
		if err := r.target.setSchedule(path, s); err != nil && r.sourceHad(next, path) {
			fail(path, err)
		}
	}
}

func sameButForPause(a, b wire.SnapSchedule) bool {
	a.Paused = b.Paused
	return a == b
}

// sourceHad is false for a directory that was made after the snapshot.
func (r *round) sourceHad(s Snapshot, path string) bool {
	dir, err := r.source.open(s.Name, nofollow.Names(path)...)
	dir.Close()
	return !errors.Is(err, unix.ENOENT) || len(path) >= unix.PathMax // then the rank has cut it
}

// schedules returns those at and below the directory that the caller may see, by their paths from it.
func (d *liveDir) schedules() (map[string]wire.SnapSchedule, error) {
	all := map[string]wire.SnapSchedule{}
	for after := wire.Ino(0); ; {
		value, found, err := d.snapDir.GetXattr(fmt.Sprint(wire.SnapSchedulesXattr, uint64(after)))
		if !found { // before version 0.4.0
			return all, nofollow.Wrap(d.shown(""), err)
		}
		var page wire.SnapSchedules
		if err := wire.Unmarshal([]byte(value), &page); err != nil {
			return all, nofollow.Wrap(d.shown(""), err)
		}
		for _, placed := range page.List {
			placed.Schedule.Root = 0
			all[placed.Path] = placed.Schedule
		}
		if after = page.Next; after == 0 {
			return all, nil
		}
	}
}

// setSchedule sets that of a directory at or below d. One without a period is removed.
func (d *liveDir) setSchedule(path string, s wire.SnapSchedule) error {
	n, err := d.DescendInMount(nofollow.Names(path))
	if err != nil {
		return err
	}
	dir, err := liveDirOf(n, filepath.Join(d.path, path))
	if err != nil {
		return err
	}
	defer dir.close()
	return dir.storeSchedule(s)
}
