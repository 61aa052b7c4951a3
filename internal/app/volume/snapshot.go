package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// snapshotPrefix marks the snapshots that outlive their volume.
const snapshotPrefix = "csi-"

// Snapshot describes one of a volume.
type Snapshot struct {
	ID      string // VOLUME/INODE/NUMBER, which no later volume or snapshot has
	Name    string
	Volume  string
	Bytes   uint64
	Created time.Time
}

func snapshotOf(volume string, row wire.Snapshot) Snapshot {
	return Snapshot{ID: fmt.Sprintf("%s/%x/%d", volume, uint64(row.Root), row.ID), Name: row.Name, Volume: volume,
		Bytes: row.Bytes, Created: time.Unix(row.Created.Sec, int64(row.Created.Nsec))}
}

// snapshots lists those that TakeSnapshot took, of the ones that a query selects.
func (t *tree) snapshots(q client.SnapshotQuery) (list []Snapshot, _ error) {
	rows, err := t.FindSnapshots(t.caller(), q)
	for _, row := range rows {
		if name := path.Base(row.Path); row.Path == Path(name) && row.State == wire.SnapLive && strings.HasPrefix(row.Name, snapshotPrefix) {
			list = append(list, snapshotOf(name, row))
		}
	}
	return list, err
}

// SnapshotFilter selects snapshots. The zero value selects all.
type SnapshotFilter struct {
	ID, Volume string
	From       string // the least ID
	Enough     int    // more may be left out; 0: none may
}

// Snapshots lists those of volumes, including removed ones, sorted by ID. It asks for one volume at a time.
func (m *Manager) Snapshots(ctx context.Context, f SnapshotFilter) (list []Snapshot, err error) {
	err = m.withTree(ctx, func(t *tree) error {
		roots, err := t.snapshotRoots(f)
		for i := 0; i < len(roots) && err == nil && (f.Enough == 0 || len(list) < f.Enough); i++ {
			var found []Snapshot
			found, err = t.snapshots(client.SnapshotQuery{Dir: roots[i].dir})
			list = append(list, slices.DeleteFunc(found, func(s Snapshot) bool {
				return s.ID < f.From || s.ID != cmp.Or(f.ID, s.ID) || s.Volume != cmp.Or(f.Volume, s.Volume)
			})...)
		}
		return err
	})
	slices.SortFunc(list, func(a, b Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return list, err
}

// snapshotRoot is the directory of a volume, with the beginning of the IDs of its snapshots.
type snapshotRoot struct {
	idPrefix string
	dir      wire.Ino
}

// snapshotRoots returns those that a filter may select, in the order of the IDs.
func (t *tree) snapshotRoots(f SnapshotFilter) (roots []snapshotRoot, _ error) {
	if f.ID != "" {
		_, dir, _, err := t.openSnapshot(f.ID)
		if errors.Is(err, ErrNotFound) {
			return nil, nil
		}
		return []snapshotRoot{{dir: dir}}, err
	}
	top, err := t.lookup(wire.RootIno, volumesDir)
	if missing(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	entries, _, err := t.readDir(top.Ino, 0, math.MaxInt)
	for _, e := range entries {
		name := e.Name
		if isRemoved(e) {
			name = strings.TrimSuffix(strings.TrimPrefix(name, removedPrefix), "."+e.Ino.String())
		}
		prefix := fmt.Sprintf("%s/%x/", name, uint64(e.Ino))
		if name == cmp.Or(f.Volume, name) && (prefix >= f.From || strings.HasPrefix(f.From, prefix)) {
			roots = append(roots, snapshotRoot{prefix, e.Ino})
		}
	}
	slices.SortFunc(roots, func(a, b snapshotRoot) int { return cmp.Compare(a.idPrefix, b.idPrefix) })
	return roots, err
}

// TakeSnapshot returns a volume's snapshot of that name, which it takes unless it exists. It fails with
// ErrExists if another volume has one of that name.
func (m *Manager) TakeSnapshot(ctx context.Context, volume, name string) (s Snapshot, err error) {
	find := func(t *tree, dir wire.Ino) error {
		list, err := t.snapshots(client.SnapshotQuery{Dir: dir, Name: snapshotPrefix + name})
		i := slices.IndexFunc(list, func(s Snapshot) bool { return s.Name == snapshotPrefix+name })
		if i < 0 {
			return cmp.Or(err, ErrNotFound)
		}
		if s = list[i]; s.Volume != volume {
			return fmt.Errorf("snapshot %s %w, of volume %s", name, ErrExists, s.Volume)
		}
		return nil
	}
	_, err = m.onVolume(ctx, volume, func(t *tree) (Info, error) {
		if err := find(t, 0); !errors.Is(err, ErrNotFound) {
			return Info{}, err
		}
		info, dir, err := t.open(volume)
		if err == nil {
			_, err = t.mkdir(client.SnapDir(dir), snapshotPrefix+name, 0o700)
		}
		if err == nil {
			err = find(t, dir)
		}
		return info, err
	})
	return s, err
}

// openSnapshot also returns the volume's directory, and whether the volume was removed.
func (t *tree) openSnapshot(id string) (_ Snapshot, dir wire.Ino, removed bool, _ error) {
	notFound := fmt.Errorf("snapshot %q %w", id, ErrNotFound)
	name, rest, _ := strings.Cut(id, "/")
	if _, err := fmt.Sscanf(rest, "%x/", (*uint64)(&dir)); err != nil || CheckName(name) != nil {
		return Snapshot{}, 0, false, notFound
	}
	e, err := t.lookup(wire.RootIno, volumesDir, name)
	if removed = missing(err) || err == nil && e.Ino != dir; removed {
		_, err = t.lookup(wire.RootIno, volumesDir, removedName(name, dir))
	}
	var list []Snapshot
	if err == nil {
		list, err = t.snapshots(client.SnapshotQuery{Dir: dir})
	}
	if i := slices.IndexFunc(list, func(s Snapshot) bool { return s.ID == id }); i >= 0 {
		return list[i], dir, removed, nil
	} else if err == nil || missing(err) {
		err = notFound
	}
	return Snapshot{}, dir, removed, err
}

// RemoveSnapshot deletes a snapshot, if it exists. Its data stays for as long as clones use it.
func (m *Manager) RemoveSnapshot(ctx context.Context, id string) error {
	return m.withTree(ctx, func(t *tree) error {
		s, dir, removed, err := t.openSnapshot(id)
		if err == nil {
			err = t.Rmdir(t.caller(), client.SnapDir(dir), s.Name)
		}
		if err != nil && !missing(err) && !errors.Is(err, ErrNotFound) {
			return err
		} else if !removed {
			return nil
		}
		_, err = m.env.MonCommand(ctx, "trash", "filled")
		return err
	})
}

// deleteSnapshots ends the schedule and the snapshots of a directory in a removed volume. In the volume's
// own directory it leaves those of TakeSnapshot, and reports whether there are any.
func (t *tree) deleteSnapshots(dir wire.Ino, top bool) (kept bool, _ error) {
	rows, err := t.Snapshots(t.caller(), dir)
	if len(rows) == 0 {
		return false, err
	}
	if err := t.Removexattr(t.caller(), client.SnapDir(dir), wire.SnapScheduleXattr); err != nil && !errors.Is(err, syscall.ENODATA) {
		return false, err
	}
	for _, row := range rows {
		if top && strings.HasPrefix(row.Name, snapshotPrefix) {
			kept = true
		} else if err := t.Rmdir(t.caller(), client.SnapDir(dir), row.Name); err != nil && !missing(err) {
			return false, err
		}
	}
	return kept, nil
}
