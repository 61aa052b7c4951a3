package volume

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/wire"
)

// A snapshot of TakeSnapshot stays while adopted volumes read it. Its deletion makes a mark, and then
// looks for records. An adoption makes its record, and then looks for the mark. So one of them sees
// the other. The mark is a symbolic link to the snapshot's ID, and goes only after the snapshot.
const markPrefix = ".deleted."

func markName(ref wire.SnapRef) string {
	return fmt.Sprintf("%s%x.%d", markPrefix, uint64(ref.Root), uint64(ref.ID))
}

// checkUnmarked returns ErrNotFound if only its readers keep a snapshot.
func (t *tree) checkUnmarked(ref wire.SnapRef) error {
	id, err := t.readLink(markName(ref))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("snapshot %q %w any more, except for the volumes that read it", id, ErrNotFound)
}

// claimSnapshot makes the volume of a Spec that is ReadOnly.
func (m *Manager) claimSnapshot(t *tree, spec Spec) (Info, error) {
	s, _, err := t.openSnapshot(spec.Source.Snapshot)
	if err != nil {
		return Info{}, err
	}
	return m.adopt(t, spec.Name, snapshotRecord(s.ref, s.ID))
}

// snapshotsInUse returns those that volumes read, each with the name of one such volume.
func (t *tree) snapshotsInUse() (map[wire.SnapRef]string, error) {
	_, entries, err := t.listTop()
	if err != nil {
		return nil, err
	}
	inUse := map[wire.SnapRef]string{}
	for _, e := range entries {
		if !isLink(e.Mode) || CheckName(e.Name) != nil {
			continue
		}
		r, err := t.readRecord(e.Name)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, fmt.Errorf("%s: %w", Path(e.Name), err)
		}
		if ref, ofSnapshot := r.snapshot(); ofSnapshot {
			inUse[ref] = e.Name
		}
	}
	return inUse, nil
}

// releaseSnapshot deletes a snapshot now, or has its last reader do so.
func (t *tree) releaseSnapshot(s Snapshot) error {
	markErr := t.makeLink(markName(s.ref), s.ID)
	if errors.Is(markErr, syscall.EEXIST) {
		markErr = nil
	}
	// A full cluster takes no mark, but no new record either, and deleting must work there.
	if markErr != nil && !errors.Is(markErr, syscall.ENOSPC) && !errors.Is(markErr, syscall.EDQUOT) {
		return markErr
	}
	inUse, err := t.snapshotsInUse()
	if err != nil {
		return err
	}
	if inUse[s.ref] != "" {
		return markErr
	}
	return t.deleteSnapshot(s)
}

func (t *tree) deleteSnapshot(s Snapshot) error {
	if err := t.Rmdir(t.caller(), client.SnapDir(s.ref.Root), s.Name); err != nil && !missing(err) {
		return err
	}
	return t.removeLink(markName(s.ref))
}

// deleteMarkedSnapshots deletes those that have lost their last reader.
func (m *Manager) deleteMarkedSnapshots(t *tree) error {
	_, entries, err := t.listTop()
	marks := slices.DeleteFunc(entries, func(e client.DirEntry) bool { return !strings.HasPrefix(e.Name, markPrefix) })
	if err != nil || len(marks) == 0 {
		return err
	}
	inUse, err := t.snapshotsInUse() // after the marks were listed
	if err != nil {
		return err
	}
	for _, mark := range marks {
		err = errors.Join(err, m.deleteMarked(t, mark.Name, inUse))
	}
	return err
}

func (m *Manager) deleteMarked(t *tree, mark string, inUse map[wire.SnapRef]string) error {
	id, err := t.readLink(mark)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	s, _, err := t.openSnapshot(id)
	switch {
	case errors.Is(err, ErrNotFound):
		err = t.removeLink(mark)
	case err != nil || inUse[s.ref] != "":
		return err
	default:
		err = t.deleteSnapshot(s)
	}
	if err != nil {
		return err
	}
	return m.wakeReaper(t.ctx) // the snapshot may have kept the directory of a removed volume
}

// checkNoAdoptedSnapshots fails if the removal of a volume would delete a snapshot that another volume stands for.
func (t *tree) checkNoAdoptedSnapshots(name string, dir wire.Ino) error {
	inUse, err := t.snapshotsInUse()
	if err != nil {
		return err
	}
	for ref, reader := range inUse {
		row, err := t.snapshotRow(ref)
		if errors.Is(err, ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		outlives := ref.Root == dir && strings.HasPrefix(row.Name, snapshotPrefix)
		inVolume := ref.Root == dir || strings.HasPrefix(row.Path+"/", Path(name)+"/")
		if inVolume && !outlives {
			return fmt.Errorf("%w: the volume %s stands for its snapshot %q, so run `capstan volume rm %[2]s` first", errNeeded,
				printable.Word(reader), row.Name)
		}
	}
	return nil
}
