package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// groupPrefix begins the name that all snapshots of a group have. No name of a single one has an @.
const groupPrefix = snapshotPrefix + "group@"

// groupOf returns the ID of a snapshot's group, or "". No later group of that name has the same nonce.
func groupOf(row wire.Snapshot) string {
	name, inGroup := strings.CutPrefix(row.Name, groupPrefix)
	if !inGroup {
		return ""
	}
	return fmt.Sprintf("%s/%x", name, row.Nonce)
}

// TakeGroup snapshots volumes at one instant, unless a group of that name exists. It fails with
// ErrExists if that is of other volumes.
func (m *Manager) TakeGroup(ctx context.Context, name string, volumes []string) (members []Snapshot, err error) {
	volumes = slices.Sorted(slices.Values(volumes))
	distinct := len(slices.Compact(slices.Clone(volumes))) == len(volumes)
	if len(volumes) == 0 || len(volumes) > wire.MaxSnapGroup || !distinct {
		return nil, fmt.Errorf("%w group %s: name 1 to %d volumes, each once", ErrInvalid, name, wire.MaxSnapGroup)
	}
	err = m.withTree(ctx, func(t *tree) error {
		members, err = t.groupNamed(name)
		if err != nil || len(members) > 0 {
			return err
		}
		takeErr := t.takeGroup(name, volumes)
		if takeErr != nil && !errors.Is(takeErr, syscall.EEXIST) {
			return takeErr
		}
		members, err = t.groupNamed(name)
		if err == nil && len(members) == 0 {
			return fmt.Errorf("the name of group %s %w: volumes still read its deleted snapshots", name, ErrExists)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(members, volumes, func(s Snapshot, volume string) bool { return s.Volume == volume }) {
		return nil, fmt.Errorf("group %s %w, of other volumes", name, ErrExists)
	}
	return members, nil
}

func (t *tree) takeGroup(name string, volumes []string) error {
	var dirs []wire.Ino
	for _, volume := range volumes {
		if err := CheckName(volume); err != nil {
			return err
		}
		_, dir, err := t.open(volume)
		if err != nil {
			return fmt.Errorf("volume %s: %w", volume, err)
		}
		dirs = append(dirs, dir)
	}
	return t.Setxattr(t.caller(), client.SnapDir(dirs[0]), wire.SnapGroupXattr, wire.SnapGroupValue(groupPrefix+name, dirs[1:]), 0)
}

// groupNamed returns the members, sorted by volume.
func (t *tree) groupNamed(name string) ([]Snapshot, error) {
	members, err := t.snapshots(client.SnapshotQuery{Name: groupPrefix + name})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(members, func(a, b Snapshot) int { return strings.Compare(a.Volume, b.Volume) })
	return t.visible(members)
}

// Group returns the snapshots of a group that nobody has deleted. An unknown ID has none.
func (m *Manager) Group(ctx context.Context, id string) (members []Snapshot, err error) {
	name, _, _ := strings.Cut(id, "/")
	err = m.withTree(ctx, func(t *tree) error {
		members, err = t.groupNamed(name)
		return err
	})
	return slices.DeleteFunc(members, func(s Snapshot) bool { return s.Group != id }), err
}
