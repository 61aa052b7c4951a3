package treecopy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/wire"
)

// Volumes has the names of the created and adopted volumes in a tree, by the paths of their directories from its top.
// Only `capstan volume rm` may remove those, since it also revokes their keys.
type Volumes map[string]string

// FindVolumes returns those that would go if dir were made equal to src, or all if src is nil. The top itself has
// the path ".". It finds none if the mount or the caller does not reach /volumes.
//
// With KeepRecords, src is an earlier state of dir. Another directory at the path of a volume may then have been
// another tenant's, and does not count as that volume.
func FindVolumes(dir, src *nofollow.Node, policy RecordsPolicy) (Volumes, error) {
	all, fromRoot, err := volumesAround(dir)
	if err != nil {
		return nil, err
	}
	found := Volumes{}
	for _, v := range all {
		below, inTree := strings.CutPrefix(v.Path+"/", fromRoot+"/")
		if !inTree || v.Path == "" || v.Snapshot && src != nil { // no copy removes a snapshot
			continue
		}
		below = path.Clean(below)
		goes, err := v.wouldGo(dir, src, below, policy)
		if err != nil {
			return nil, fmt.Errorf("look for the volume %s: %w", v.name, err)
		}
		if goes {
			found[below] = v.name
		}
	}
	return found, nil
}

// Adoptions has the names of adopted volumes by the inodes of their directories. It knows a directory that has been
// renamed, which FindVolumes misses.
type Adoptions map[wire.Ino]string

// FindAdoptions returns those of the whole file system that dir lies in. With snapshots, it also has the
// directories of which an adopted snapshot was taken.
func FindAdoptions(dir *nofollow.Node, snapshots bool) (Adoptions, error) {
	all, _, err := volumesAround(dir)
	found := Adoptions{}
	for _, v := range all {
		if v.Dir != 0 && (snapshots || !v.Snapshot) {
			found[v.Dir] = v.name
		}
	}
	return found, err
}

// Refusal is nil unless the removal of a directory would destroy one of the volumes.
func (a Adoptions) Refusal(dir *nofollow.Node) error {
	if name, found := a[wire.Ino(dir.Ino)]; found {
		return errVolume(name)
	}
	return nil
}

// listedVolume is an entry of /volumes. Only an adopted one has a Dir.
type listedVolume struct {
	volume.Adoption
	name string
}

func (v listedVolume) wouldGo(dir, src *node, below string, policy RecordsPolicy) (bool, error) {
	live, err := directoryIfAny(dir, below)
	if live == nil {
		return false, err
	}
	defer live.Close()
	replaced := v.Dir != 0 && v.Dir != wire.Ino(live.Ino)           // so a restore may bring the adopted one back
	byOrigin := policy == KeepRecords && v.Dir == 0 && below != "." // who names the volume itself means it
	if remains, err := remainsIn(src, below, live, byOrigin); remains || err != nil {
		return false, err
	}
	if v.Dir != 0 {
		return !v.Snapshot || !replaced, nil
	}
	// As for `volume rm`, the quota is what makes a directory a volume.
	_, hasQuota, err := live.GetXattr(wire.QuotaBytesXattr)
	if errors.Is(err, unix.EACCES) {
		return true, nil
	}
	return hasQuota, err
}

func remainsIn(src *node, below string, live *node, byOrigin bool) (bool, error) {
	earlier, err := directoryIfAny(src, below)
	if earlier == nil {
		return false, err
	}
	defer earlier.Close()
	if !byOrigin {
		return true, nil
	}
	return SameOrigin(earlier, live)
}

// volumesAround lists all volumes, and returns the path of dir from the root, which is empty for the root itself.
func volumesAround(dir *node) (_ []listedVolume, fromRoot string, _ error) {
	root, fromRoot, err := rootOf(dir)
	if root == nil {
		return nil, "", err
	}
	defer root.Close()
	all, err := listVolumes(root)
	return all, fromRoot, nofollow.Wrap("/"+ownrecords.Volumes, err)
}

// Refusal names the first volume, or is nil.
func (v Volumes) Refusal() error {
	if len(v) == 0 {
		return nil
	}
	return errVolume(slices.Min(slices.Collect(maps.Values(v))))
}

func errVolume(name string) error {
	return fmt.Errorf("that would delete a volume and leave its keys valid: run `capstan volume rm %s` first", printable.Word(name))
}

// Touches reports whether a path names a volume, or leads into or to one.
func (v Volumes) Touches(below string) bool {
	for at := range v {
		if strings.HasPrefix(at, below+"/") {
			return true
		}
	}
	return v.Contains(below)
}

// Contains reports whether a path names a volume, or leads into one.
func (v Volumes) Contains(below string) bool {
	for ; len(v) > 0 && below != "." && below != "/"; below = path.Dir(below) {
		if v[below] != "" {
			return true
		}
	}
	return false
}

// rootOf opens the root of the file system, and returns the path from there, which is empty for the root itself.
// It returns nil if the mount does not show the root.
func rootOf(dir *node) (root *node, fromRoot string, _ error) {
	if !inCluster(dir) {
		return nil, "", nil
	}
	up := "."
	for below := dir.Stat_t; wire.Ino(below.Ino) != wire.RootIno; {
		up += "/.."
		above, err := statIfAny(dir, up)
		if err != nil {
			return nil, "", err
		}
		if above.Dev != dir.Dev || above.Ino == below.Ino {
			return rootInAnotherMount(dir)
		}
		below = above
	}
	root, err := dir.Open(up, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return nil, "", ignoreUnreachable(err)
	}
	mountpoint, rootErr := os.Readlink(root.ProcPath())
	local, dirErr := os.Readlink(dir.ProcPath())
	if err := errors.Join(rootErr, dirErr); err != nil {
		root.Close()
		return nil, "", err
	}
	// The way up may have left a bind mount that lies in the same file system.
	fromRoot = cmp.Or(localmount.PathInFileSystem(dir.ProcPath()), strings.TrimPrefix(local, strings.TrimSuffix(mountpoint, "/")))
	return root, strings.TrimSuffix(fromRoot, "/"), nil
}

// rootInAnotherMount serves a bind mount of a subdirectory. It touches no mount of another process, which may hang.
func rootInAnotherMount(dir *node) (root *node, fromRoot string, _ error) {
	mounts, err := localmount.List()
	fromRoot = localmount.PathInFileSystem(dir.ProcPath())
	if err != nil || fromRoot == "" {
		return nil, "", err
	}
	device := fmt.Sprintf("%d:%d", unix.Major(dir.Dev), unix.Minor(dir.Dev))
	for _, m := range mounts {
		if m.Dev != device {
			continue
		}
		root, err := nofollow.OpenDir(m.Point)
		if err == nil && root.Dev == dir.Dev && wire.Ino(root.Ino) == wire.RootIno {
			return root, strings.TrimSuffix(fromRoot, "/"), nil
		}
		root.Close()
		if err := ignoreUnreachable(err); err != nil {
			return nil, "", nofollow.Wrap(m.Point, err)
		}
	}
	return nil, "", nil
}

func listVolumes(root *node) (all []listedVolume, _ error) {
	top, err := root.Open(ownrecords.Volumes, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, ignoreUnreachable(err)
	}
	defer top.Close()
	for {
		entries, err := top.List()
		if len(entries) == 0 {
			return all, err
		}
		for _, e := range entries {
			switch {
			case volume.CheckName(e.Name) != nil: // such as a removed volume
			case e.Kind == unix.S_IFDIR && top.Uid == 0:
				all = append(all, listedVolume{volume.Adoption{Path: volume.Path(e.Name)}, e.Name})
			case e.Kind == unix.S_IFLNK:
				target, err := recordIfAny(top, e.Name)
				if err != nil {
					return nil, nofollow.Wrap(e.Name, err)
				}
				if adoption, isRecord := volume.ParseAdoption(target); isRecord {
					all = append(all, listedVolume{adoption, e.Name})
				}
			}
		}
	}
}

func recordIfAny(top *node, name string) (string, error) {
	link, err := top.Open(name, unix.O_PATH)
	if err != nil {
		return "", ignoreUnreachable(err)
	}
	defer link.Close()
	if !ownrecords.IsVolumeRecord(permissions(&link.Stat_t)) {
		return "", nil
	}
	return link.Readlink()
}

func directoryIfAny(top *node, below string) (*node, error) {
	if top == nil {
		return nil, nil
	}
	dir, err := top.Descend(strings.Split(below, "/"))
	if err != nil {
		return nil, ignoreUnreachable(err)
	}
	return dir, nil
}

func ignoreUnreachable(err error) error {
	for _, reason := range []error{unix.ENOENT, unix.EACCES, unix.ENOTDIR, unix.ELOOP, nofollow.ErrSymlink} {
		if errors.Is(err, reason) {
			return nil
		}
	}
	return err
}
