package node

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/wire"
)

// dataDir is the data directory of OSD id on a raw device, which holds its log and database.
func (s *state) dataDir(d *disk, id wire.OSDID) string {
	return filepath.Join(cmp.Or(d.DB, s.dir), osdName(id))
}

// placeDatabases applies the values of --osd-db, each of the form DEVICE=DIRECTORY.
func (s *state) placeDatabases(values []string) error {
	for _, value := range values {
		if err := s.placeDatabase(value); err != nil {
			return fmt.Errorf("--osd-db %s: %w", value, err)
		}
	}
	return nil
}

func (s *state) parseDatabase(value string) (d *disk, dir string, err error) {
	device, dir, _ := strings.Cut(value, "=")
	if device == "" || dir == "" {
		return nil, "", errors.New("expected DEVICE=DIRECTORY")
	}
	if device, err = fullpath.Of(device); err != nil {
		return nil, "", err
	}
	i := s.findDisk(device)
	if i < 0 || !blockdev.Is(device) {
		return nil, "", fmt.Errorf("%s is not a block device that --osd has named", device)
	}
	dir, err = fullpath.Of(dir)
	return s.Disks[i], dir, err
}

func (s *state) placeDatabase(value string) error {
	d, dir, err := s.parseDatabase(value)
	if err != nil || d.DB == dir {
		return err
	}
	if st, err := os.Stat(dir); err != nil {
		return err
	} else if !st.IsDir() {
		return fmt.Errorf("%s is not a directory", dir)
	}
	from, to := s.dataDir(d, d.OSD), filepath.Join(dir, osdName(d.OSD))
	if old, err := os.Stat(from); err == nil {
		// Two copies would diverge, and a start from the older one would damage the store.
		if moved, err := os.Stat(to); err != nil || !os.SameFile(old, moved) {
			return fmt.Errorf("the log and database of %s are in %s: move that directory to %s first", osdName(d.OSD), from, to)
		}
	}
	if s.encrypted && !exists(to) {
		if err := encryption.Check(dir); err != nil {
			return err
		}
	}
	d.DB, d.Mount = dir, mountPoint(dir)
	return nil
}

// checkDatabaseMounted keeps an OSD from starting afresh on the file system below a missing mount.
func (d *disk) checkDatabaseMounted() error {
	if d.DB != "" && len(mountPoint(d.DB)) < len(d.Mount) {
		return fmt.Errorf("nothing is mounted at %s, which holds the log and database of %s", d.Mount, d.Path)
	}
	return nil
}
