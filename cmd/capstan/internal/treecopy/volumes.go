package treecopy

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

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
func FindVolumes(dir, src *nofollow.Node) (Volumes, error) {
	root, fromRoot, err := rootOf(dir)
	if root == nil {
		return nil, err
	}
	defer root.Close()
	all, err := listVolumes(root)
	if err != nil {
		return nil, nofollow.Wrap("/"+ownrecords.Volumes, err)
	}
	found := Volumes{}
	for at, name := range all {
		below, inTree := strings.CutPrefix(at+"/", fromRoot+"/")
		if !inTree {
			continue
		}
		below = path.Clean(below)
		exists, err := hasDirectory(dir, below)
		remains, srcErr := hasDirectory(src, below)
		if err := errors.Join(err, srcErr); err != nil {
			return nil, fmt.Errorf("look for the volume %s: %w", name, err)
		}
		if exists && !remains {
			found[below] = name
		}
	}
	return found, nil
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
		if strings.HasPrefix(below+"/", at+"/") || strings.HasPrefix(at, below+"/") {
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
		if err != nil || above.Dev != dir.Dev || above.Ino == below.Ino {
			return nil, "", err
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
	return root, strings.TrimSuffix(strings.TrimPrefix(local, strings.TrimSuffix(mountpoint, "/")), "/"), nil
}

// listVolumes returns the names by the paths from the root of the file system.
func listVolumes(root *node) (map[string]string, error) {
	top, err := root.Open(ownrecords.Volumes, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, ignoreUnreachable(err)
	}
	defer top.Close()
	entries, err := top.List()
	if err != nil {
		return nil, err
	}
	all := map[string]string{}
	for _, e := range entries {
		if volume.CheckName(e.Name) != nil { // such as a removed volume
			continue
		}
		at := volume.Path(e.Name)
		if e.Kind == unix.S_IFLNK {
			if at, err = adoptedPath(top, e.Name); err != nil {
				return nil, nofollow.Wrap(e.Name, err)
			}
		} else if e.Kind != unix.S_IFDIR || top.Uid != 0 {
			continue
		}
		if at != "" {
			all[at] = e.Name
		}
	}
	return all, nil
}

func adoptedPath(top *node, name string) (string, error) {
	link, err := top.Open(name, unix.O_PATH)
	if err != nil {
		return "", ignoreUnreachable(err)
	}
	defer link.Close()
	if !ownrecords.IsVolumeRecord(permissions(&link.Stat_t)) {
		return "", nil
	}
	target, err := link.Readlink()
	return volume.AdoptedPath(target), err
}

func hasDirectory(top *node, below string) (bool, error) {
	if top == nil || below == "." {
		return top != nil, nil
	}
	dir, err := top.Descend(strings.Split(below, "/"))
	if err != nil {
		return false, ignoreUnreachable(err)
	}
	dir.Close()
	return true, nil
}

func ignoreUnreachable(err error) error {
	for _, reason := range []error{unix.ENOENT, unix.EACCES, unix.ENOTDIR, unix.ELOOP, nofollow.ErrSymlink} {
		if errors.Is(err, reason) {
			return nil
		}
	}
	return err
}
