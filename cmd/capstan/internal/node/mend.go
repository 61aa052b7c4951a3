package node

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/spare"
)

// hasRun reports whether a server has started in dir, and has left spares of its files.
func hasRun(dir string) bool { return exists(spare.PathOf(filepath.Join(dir, stateName))) }

// openHost unlocks a server's directory, and restores its damaged files. The caller has locked it.
func (o Setup) openHost(ctx context.Context) error {
	if err := spare.Mend(filepath.Join(o.Dir, stateName), spare.JSON); err != nil {
		return err
	}
	if err := encryption.MendKeys(o.Dir); err != nil {
		return err
	}
	if err := encryption.OpenHost(ctx, o.Dir, o.SecretFrom); err != nil {
		return err
	}
	return encryption.MendConf(o.Dir)
}

// Mend restores the damaged files of a stopped server, as its start does. Other directories stay as they are.
func (o Setup) Mend(ctx context.Context) error {
	if !hasRun(o.Dir) {
		return nil
	}
	return o.locked(func() error { return o.openHost(ctx) })
}

// mendOSD restores the files by which the server finds the OSD of a disk, which is not running.
func (s *server) mendOSD(d *disk) error {
	dir := d.Path
	if dir == "" || d.DB != "" || blockdev.Is(dir) {
		s.stateMu.Lock()
		dir = s.state.dataDir(d, d.OSD)
		s.stateMu.Unlock()
	}
	lock, err := datadir.Lock(dir)
	if err != nil { // there is no such directory yet, or the start reports what is wrong with it
		return nil
	}
	return errors.Join(datadir.Mend(dir), encryption.MendKeys(dir), lock.Close())
}
