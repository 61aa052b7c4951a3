package snapsync

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// Create takes a snapshot of each directory, all at one instant. If it fails, none was taken.
func Create(name string, paths []string) ([]Snapshot, error) {
	if !wire.ValidName(name) {
		return nil, fmt.Errorf("%q cannot be the name of a snapshot: give the name first, and then the directories", name)
	}
	if len(paths) == 0 || len(paths) > wire.MaxSnapGroup {
		return nil, fmt.Errorf("give 1 to %d directories", wire.MaxSnapGroup)
	}
	var dirs []*liveDir
	for _, path := range paths {
		dir, err := openLive(path)
		if err != nil {
			return nil, err
		}
		defer dir.close()
		if err := checkMember(dir, dirs, name); err != nil {
			return nil, err
		}
		dirs = append(dirs, dir)
	}
	if len(dirs) == 1 { // which older versions can do too
		s, err := dirs[0].take(name)
		return []Snapshot{s}, err
	}
	if err := takeGroup(name, dirs); err != nil {
		return nil, fmt.Errorf("no snapshot was taken: %w", err)
	}
	var list []Snapshot
	for _, dir := range dirs {
		s, err := describe(dir.pinned(name))
		if err != nil {
			return nil, fmt.Errorf("the snapshots were taken, but %q cannot be read: %w", dir.shown(name), err)
		}
		s.Path = dir.shown(name)
		list = append(list, s)
	}
	return list, nil
}

// checkMember names the directory at fault, which the errno of the request could not.
func checkMember(dir *liveDir, earlier []*liveDir, name string) error {
	if len(earlier) > 0 && dir.Dev != earlier[0].Dev {
		return fmt.Errorf("%q and %q are in different mounts: use one that has both", earlier[0].path, dir.path)
	}
	if i := slices.IndexFunc(earlier, func(other *liveDir) bool { return other.Ino == dir.Ino }); i >= 0 {
		return fmt.Errorf("%q and %q are the same directory", earlier[i].path, dir.path)
	}
	_, err := dir.snapDir.StatEntry(name)
	switch {
	case err == nil:
		return fmt.Errorf("%q exists", dir.shown(name))
	case errors.Is(err, unix.ENOENT):
		return nil
	}
	return nofollow.Wrap(dir.shown(name), err)
}

func takeGroup(name string, dirs []*liveDir) error {
	var others []wire.Ino
	for _, dir := range dirs[1:] {
		others = append(others, wire.Ino(dir.Ino))
	}
	err := dirs[0].snapDir.SetXattr(wire.SnapGroupXattr, string(wire.SnapGroupValue(name, others)))
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EROFS), errors.Is(err, unix.EOPNOTSUPP):
		return fmt.Errorf("%w: several directories need a writable mount, and version 0.4.0 there and at rank 0", err)
	}
	return explain(err)
}
