package scratch

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/wire"
)

// findVolumes notes the read-only volumes. Their readers renew no atime, so their files look unused.
// It reports whether the directory top lies in one.
func (p *Purge) findVolumes(ctx context.Context, c *vfs.Call, top wire.Ino) (inVolume bool, err error) {
	if p.IncludeVolumes {
		return false, nil
	}
	if len(components(c.RootPath)) > 0 {
		p.warn(fmt.Sprintf("the key reaches only %q, so read-only volumes are not recognized: exclude them", c.RootPath))
		return false, nil
	}
	if p.volumes, err = volume.ReadOnlyDirs(ctx, c.Client); err != nil || len(p.volumes) == 0 {
		return false, err
	}
	for dir := top; dir != wire.RootIno; {
		if p.keepsVolume(dir, p.top) {
			return true, nil
		}
		parent, err := c.Client.Lookup(c.K, dir, "..")
		if err != nil {
			return false, err
		}
		c.Hold(parent)
		if parent.Ino == dir {
			return false, fmt.Errorf("%s is no longer below the root", p.top)
		}
		dir = parent.Ino
	}
	return false, nil
}

// keepsVolume reports whether dir is that of a read-only volume, and then counts path as excluded.
func (p *Purge) keepsVolume(dir wire.Ino, path string) bool {
	name, isVolume := p.volumes[dir]
	if isVolume {
		p.excluded.Add(1)
		p.warn(fmt.Sprintf("kept %q: reads through the read-only volume %s leave no trace; see --include-ro-volumes", path, name))
	}
	return isVolume
}
