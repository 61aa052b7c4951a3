package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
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
	Group   string // the ID of its group, if it has one
	Bytes   uint64 // of its files
	Size    uint64 // that its volume had; a clone of this size always fits
	Created time.Time

	ref wire.SnapRef
}

func snapshotOf(volume string, row wire.Snapshot) Snapshot {
	return Snapshot{ID: fmt.Sprintf("%s/%x/%d", volume, uint64(row.Root), row.ID), Name: row.Name, Volume: volume,
		Group: groupOf(row), Bytes: row.Bytes, Created: time.Unix(row.Created.Sec, int64(row.Created.Nsec)),
		ref: wire.SnapRef{Root: row.Root, ID: row.ID}}
}

// visible leaves out the snapshots that only their readers keep, and gives the others their Size.
func (t *tree) visible(all []Snapshot) (list []Snapshot, _ error) {
	for _, s := range all {
		var limit wire.QuotaAmount
		err := t.checkUnmarked(s.ref)
		if err == nil {
			_, limit, err = t.snapshotRoot(s.ref.Root, s.Name)
		}
		if errors.Is(err, ErrNotFound) || missing(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		s.Size = cmp.Or(limit.Bytes, s.Bytes)
		list = append(list, s)
	}
	return list, nil
}

// snapshotRoot returns the top of a snapshot, and the quota that it had.
func (t *tree) snapshotRoot(dir wire.Ino, name string) (_ wire.Ino, limit wire.QuotaAmount, _ error) {
	root, err := t.lookup(client.SnapDir(dir), name)
	if err == nil {
		limit.Bytes, err = t.number(root.Ino, wire.QuotaBytesXattr)
	}
	if err == nil {
		limit.Files, err = t.number(root.Ino, wire.QuotaFilesXattr)
	}
	if errors.Is(err, syscall.ENODATA) { // it had none, or a rank of version 0.3.0 does not tell
		return root.Ino, wire.QuotaAmount{}, nil
	}
	return root.Ino, limit, err
}

func (t *tree) number(ino wire.Ino, xattr string) (uint64, error) {
	text, err := t.Getxattr(t.caller(), ino, xattr)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(text), 10, 64)
}

// snapshotRow returns any live snapshot.
func (t *tree) snapshotRow(ref wire.SnapRef) (wire.Snapshot, error) {
	rows, err := t.Snapshots(t.caller(), ref.Root)
	i := slices.IndexFunc(rows, func(row wire.Snapshot) bool { return row.ID == ref.ID })
	if i < 0 {
		return wire.Snapshot{}, cmp.Or(err, fmt.Errorf("snapshot %d %w", ref.ID, ErrNotFound))
	}
	return rows[i], nil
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
		roots, err := t.snapshotOwners(f)
		for i := 0; i < len(roots) && err == nil && (f.Enough == 0 || len(list) < f.Enough); i++ {
			var found []Snapshot
			found, err = t.snapshots(client.SnapshotQuery{Dir: roots[i].dir})
			if err == nil {
				found, err = t.visible(slices.DeleteFunc(found, func(s Snapshot) bool {
					return s.ID < f.From || s.ID != cmp.Or(f.ID, s.ID) || s.Volume != cmp.Or(f.Volume, s.Volume)
				}))
				list = append(list, found...)
			}
		}
		return err
	})
	slices.SortFunc(list, func(a, b Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return list, err
}

// snapshotOwner is the directory of a volume, with the beginning of the IDs of its snapshots.
type snapshotOwner struct {
	idPrefix string
	dir      wire.Ino
}

// snapshotOwners returns those that a filter may select, in the order of the IDs.
func (t *tree) snapshotOwners(f SnapshotFilter) (roots []snapshotOwner, _ error) {
	if f.ID != "" {
		s, _, err := t.openSnapshot(f.ID)
		if errors.Is(err, ErrNotFound) {
			return nil, nil
		}
		return []snapshotOwner{{dir: s.ref.Root}}, err
	}
	_, entries, err := t.listTop()
	for _, e := range entries {
		name := e.Name
		if isRemoved(e) {
			name = strings.TrimSuffix(strings.TrimPrefix(name, removedPrefix), "."+e.Ino.String())
		}
		prefix := fmt.Sprintf("%s/%x/", name, uint64(e.Ino))
		if isDir(e.Mode) && name == cmp.Or(f.Volume, name) && (prefix >= f.From || strings.HasPrefix(f.From, prefix)) {
			roots = append(roots, snapshotOwner{prefix, e.Ino})
		}
	}
	slices.SortFunc(roots, func(a, b snapshotOwner) int { return cmp.Compare(a.idPrefix, b.idPrefix) })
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
		if list, err = t.visible(list[i : i+1]); len(list) == 0 {
			return cmp.Or(err, fmt.Errorf("the name of snapshot %s %w: volumes still read the deleted one", name, ErrExists))
		}
		s = list[0]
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

// openSnapshot also finds one that only its readers keep. It reports whether the volume was removed.
func (t *tree) openSnapshot(id string) (_ Snapshot, removed bool, _ error) {
	notFound := fmt.Errorf("snapshot %q %w", id, ErrNotFound)
	name, rest, _ := strings.Cut(id, "/")
	var dir wire.Ino
	if _, err := fmt.Sscanf(rest, "%x/", (*uint64)(&dir)); err != nil || CheckName(name) != nil {
		return Snapshot{}, false, notFound
	}
	e, err := t.inTop(name)
	if removed = missing(err) || err == nil && e.Ino != dir; removed {
		_, err = t.inTop(removedName(name, dir))
	}
	var list []Snapshot
	if err == nil {
		list, err = t.snapshots(client.SnapshotQuery{Dir: dir})
	}
	if i := slices.IndexFunc(list, func(s Snapshot) bool { return s.ID == id }); i >= 0 {
		return list[i], removed, nil
	} else if err == nil || missing(err) {
		err = notFound
	}
	return Snapshot{}, removed, err
}

// RemoveSnapshot deletes a snapshot, if it exists. Its data stays for as long as clones or adopted
// volumes use it.
func (m *Manager) RemoveSnapshot(ctx context.Context, id string) error {
	return m.withTree(ctx, func(t *tree) error {
		s, removed, err := t.openSnapshot(id)
		if err == nil {
			err = t.releaseSnapshot(s)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		} else if !removed {
			return nil
		}
		return m.wakeReaper(ctx)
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
