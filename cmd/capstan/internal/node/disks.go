package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/blockdev"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// disk is the storage of one OSD.
type disk struct {
	mon.Disk
	Path  string `json:"path"`            // a directory or block device; empty: D/osd.N
	Mount string `json:"mount,omitempty"` // the mount point that held the directory, or DB, when it was added
	DB    string `json:"db,omitempty"`    // holds the data directory of an OSD on a block device; empty: D
}

func unnumbered() mon.Disk { return mon.Disk{Key: rand.Text(), OSD: wire.NoOSD} }

func osdName(id wire.OSDID) string { return fmt.Sprintf("osd.%d", id) }

func (s *state) findDisk(path string) int {
	return slices.IndexFunc(s.Disks, func(d *disk) bool {
		return d.Path == path || d.Path == "" && s.file(osdName(d.OSD)) == path
	})
}

// addDisks adds those paths that are new and usable, and reports the unusable ones.
func (s *state) addDisks(paths []string, clusterID wire.UUID) error {
	var errs []error
	for _, path := range paths {
		if err := s.addDisk(path, clusterID); err != nil {
			errs = append(errs, fmt.Errorf("--osd %s: %w", path, err))
		}
	}
	return errors.Join(errs...)
}

func (s *state) addDisk(path string, clusterID wire.UUID) error {
	if path == "" {
		return errors.New("the path is empty")
	}
	path, err := fullpath.Of(path)
	switch {
	case err != nil || s.findDisk(path) >= 0:
		return err
	case path == s.dir:
		return errors.New("an OSD needs a directory of its own, not that of --dir")
	case len(s.Disks) == mon.MaxDisks:
		return fmt.Errorf("a server has at most %d OSDs", mon.MaxDisks)
	}
	d := &disk{Disk: unnumbered(), Path: path}
	if d.OSD, err = d.owner(clusterID); err != nil {
		return err
	}
	if err := s.checkNewPath(path); err != nil {
		return err
	}
	if s.encrypted && d.OSD == wire.NoOSD {
		if err := encryption.Check(path); err != nil {
			return err
		}
	}
	if !blockdev.Is(path) {
		d.Mount = mountPoint(path)
	}
	// A disk that has moved to this path is no longer expected at its old one.
	s.Disks = slices.DeleteFunc(s.Disks, func(o *disk) bool {
		same := o.OSD == d.OSD && o.OSD != wire.NoOSD
		if same && o.DB != "" {
			d.DB, d.Mount = o.DB, o.Mount
		}
		return same
	})
	s.Disks = append(s.Disks, d)
	return nil
}

var errNoDisk = errors.New("this server has no OSD there")

func (s *state) forgetDisk(path string) error {
	path, err := fullpath.Of(path)
	if err != nil {
		return err
	}
	i := s.findDisk(path)
	if i < 0 {
		return fmt.Errorf("--forget-osd %s: %w", path, errNoDisk)
	}
	s.rememberKey(*s.Disks[i])
	s.Disks = slices.Delete(s.Disks, i, i+1)
	return nil
}

// owner reads which OSD the disk holds: wire.NoOSD if it is blank. The disk's own label counts,
// because device names and mount points can change between boots.
func (d *disk) owner(clusterID wire.UUID) (wire.OSDID, error) {
	name, of, encrypted := encryption.OwnerOf(d.Path)
	switch {
	case encrypted:
	case blockdev.Is(d.Path):
		label, err := store.ReadDeviceLabel(d.Path)
		if errors.Is(err, store.ErrNoStore) {
			return wire.NoOSD, nil
		} else if err != nil {
			return 0, err
		}
		name, of = label.Owner, label.Cluster.String()
	default:
		meta, err := datadir.ReadMeta(d.Path)
		if errors.Is(err, fs.ErrNotExist) {
			return wire.NoOSD, d.checkBlank()
		} else if err != nil {
			return 0, err
		}
		name, of = meta.Name, meta.Cluster
	}
	var id wire.OSDID
	if _, err := fmt.Sscanf(name, "osd.%d", &id); err != nil || of != clusterID.String() {
		return 0, fmt.Errorf("%s belongs to %s of cluster %s", d.Path, name, of)
	}
	return id, nil
}

// checkBlank also keeps an OSD whose disk failed to mount from filling the file system below.
func (d *disk) checkBlank() error {
	if len(mountPoint(d.Path)) < len(d.Mount) {
		return fmt.Errorf("nothing is mounted at %s: mount the disk or its replacement", d.Mount)
	}
	if err := datadir.CheckEmpty(d.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// mountPoint is where the file system begins that holds path, or would hold it.
func mountPoint(path string) string {
	for ; path != "/"; path = filepath.Dir(path) {
		var here, parent unix.Stat_t
		if unix.Stat(path, &here) == nil && unix.Stat(filepath.Dir(path), &parent) == nil && here.Dev != parent.Dev {
			break
		}
	}
	return path
}

// linkOSD lets tools find an OSD's admin socket under the server's directory.
func linkOSD(link, dir string) error {
	old, err := os.Readlink(link)
	if old == dir || filepath.Dir(link) == filepath.Dir(dir) {
		return nil
	}
	if err == nil {
		if err := os.Remove(link); err != nil {
			return err
		}
	}
	return os.Symlink(dir, link)
}
