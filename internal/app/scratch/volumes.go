package scratch

import (
	"context"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/wire"
)

// findVolumes notes the read-only volumes. Their readers renew no atime, so their files look unused.
// It reports whether the directory top lies in one.
func (s *sweep) findVolumes(ctx context.Context, c *vfs.Call, top wire.Ino) (inVolume bool, err error) {
	if len(components(c.RootPath)) > 0 {
		s.warn(fmt.Sprintf("the key reaches only %q, so read-only volumes are not recognized: exclude them", c.RootPath))
		return false, nil
	}
	if s.volumes, err = volume.ReadOnlyDirs(ctx, c.Client); err != nil || len(s.volumes) == 0 {
		return false, err
	}
	return anyAbove(c, top, func(dir wire.Ino) bool { return s.keepsVolume(dir, s.top) })
}

// anyAbove reports whether a directory, or one between it and the root, matches.
func anyAbove(c *vfs.Call, dir wire.Ino, matches func(wire.Ino) bool) (bool, error) {
	for dir != wire.RootIno {
		if matches(dir) {
			return true, nil
		}
		parent, err := parentOf(c, dir)
		if err != nil {
			return false, err
		}
		dir = parent
	}
	return false, nil
}

// parentOf returns the parent of a directory other than the root.
func parentOf(c *vfs.Call, dir wire.Ino) (wire.Ino, error) {
	parent, err := c.Client.Lookup(c.K, dir, "..")
	if err != nil {
		return 0, err
	}
	c.Hold(parent)
	if parent.Ino == dir {
		return 0, errors.New("the directory is no longer below the root")
	}
	return parent.Ino, nil
}

// keepsVolume reports whether dir is that of a read-only volume, and then counts path as excluded.
func (s *sweep) keepsVolume(dir wire.Ino, path string) bool {
	name, isVolume := s.volumes[dir]
	if isVolume {
		s.excluded.Add(1)
		s.warn(fmt.Sprintf("kept %q: reads through the read-only volume %s leave no trace; see --include-ro-volumes", path, name))
	}
	return isVolume
}
