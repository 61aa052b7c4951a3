// Package history finds what a path has held in the snapshots of all its ancestors, and brings it back. It
// works through a mount with the caller's permissions, and needs no key.
package history

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

type node = nofollow.Node

// place is a path, which need not exist, with the directories above it in its mount.
type place struct {
	path string     // without symbolic links
	dirs []ancestor // from the deepest one that exists, upwards
}

type ancestor struct {
	*node
	path  string
	below []string // the names that lead from it to the place
}

// snapshot is one of an ancestor.
type snapshot struct {
	of    *ancestor
	id    uint64
	name  string
	taken time.Time
}

// locate follows symbolic links to directories.
func locate(path string) (*place, error) {
	dir, rest, err := nofollow.OpenTypedUntil(path, func(dir *node, name string) bool {
		var st unix.Stat_t
		err := unix.Fstatat(dir.FD, name, &st, 0)
		return errors.Is(err, unix.ENOENT) || err == nil && st.Mode&unix.S_IFMT != unix.S_IFDIR
	})
	if err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	real, err := os.Readlink(dir.ProcPath())
	switch {
	case err != nil:
	case !isFUSE(dir):
		err = fmt.Errorf("%q %w", path, localmount.ErrNotOnMount)
	case client.InSnapshot(wire.Ino(dir.Ino)):
		err = fmt.Errorf("%q is in a snapshot: give the path that it has, or had, in the live tree", path)
	case slices.Contains(rest, ".."):
		err = fmt.Errorf("%q leads through a directory that does not exist: leave out the \"..\"", path)
	}
	if err != nil {
		dir.Close()
		return nil, err
	}
	p := &place{path: filepath.Join(real, filepath.Join(rest...))}
	for at := (ancestor{dir, real, rest}); at.node != nil; at = at.parent() {
		p.dirs = append(p.dirs, at)
	}
	return p, nil
}

func isFUSE(dir *node) bool {
	var fs unix.Statfs_t
	return unix.Fstatfs(dir.FD, &fs) == nil && fs.Type == unix.FUSE_SUPER_MAGIC
}

// parent returns the zero value at the root of the widest mount, and at a directory that the caller may not search.
func (a ancestor) parent() ancestor {
	var st unix.Statx_t
	err := unix.Statx(a.FD, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
	if err != nil || st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 || a.path == "/" {
		return a.parentInWiderMount()
	}
	parent, err := a.Open("..", unix.O_PATH)
	if err != nil || parent.Dev != a.Dev {
		parent.Close()
		return a.parentInWiderMount()
	}
	return ancestor{parent, filepath.Dir(a.path), append([]string{filepath.Base(a.path)}, a.below...)}
}

func (p *place) close() {
	for _, dir := range p.dirs {
		dir.Close()
	}
}

// openLive returns nil if nothing is there.
func (p *place) openLive() (*node, error) { return ignoreAbsent(p.dirs[0].OpenBelow(p.dirs[0].below)) }

// ignoreAbsent also takes a path through something that is no directory, and a snapshot that was just deleted.
func ignoreAbsent(n *node, err error) (*node, error) {
	for _, absent := range []error{unix.ENOENT, unix.ESTALE, unix.ENOTDIR, nofollow.ErrSymlink} {
		if errors.Is(err, absent) {
			return nil, nil
		}
	}
	return n, err
}

// snapshots lists those of some of the ancestors, oldest first.
func (p *place) snapshots(dirs []ancestor) (list []snapshot, _ error) {
	for i := range dirs {
		some, err := dirs[i].snapshotsThrough(p.dirs[0].node)
		if errors.Is(err, unix.ENODATA) || errors.Is(err, unix.EACCES) || errors.Is(err, unix.EINVAL) {
			some, err = dirs[i].snapshotsByListing()
		}
		if err != nil && !errors.Is(err, unix.EACCES) {
			return nil, nofollow.Wrap(filepath.Join(dirs[i].path, wire.SnapDirName), err)
		}
		list = append(list, some...)
	}
	slices.SortFunc(list, func(a, b snapshot) int { return cmp.Compare(a.id, b.id) })
	return list, nil
}

func required(value string, found bool, err error) (string, error) {
	if err == nil && !found {
		err = unix.ENODATA
	}
	return value, err
}

// snapshotsThrough asks a directory below, which the caller is more likely to be allowed to read.
func (a *ancestor) snapshotsThrough(below *node) (list []snapshot, _ error) {
	for after := uint64(0); ; after = list[len(list)-1].id {
		page, err := required(below.GetXattr(fmt.Sprintf("%s%d.%d", userxattr.SnapshotsAbove, a.Ino, after)))
		if err != nil || page == "" {
			return list, err
		}
		for item := range strings.SplitSeq(strings.TrimSuffix(page, "\x00"), "\x00") {
			id, rest, _ := strings.Cut(item, " ")
			taken, name, _ := strings.Cut(rest, " ")
			s, err := a.snapshot(name, id, taken)
			if err != nil {
				return nil, err
			}
			list = append(list, s)
		}
	}
}

// snapshotsByListing also works on a mount of version 0.3.0.
func (a *ancestor) snapshotsByListing() (list []snapshot, _ error) {
	snapDir, err := ignoreAbsent(a.openSnapDir())
	if snapDir == nil {
		return nil, err
	}
	defer snapDir.Close()
	entries, err := os.ReadDir(snapDir.ProcPath())
	for _, e := range entries {
		root, err := ignoreAbsent(snapDir.Open(e.Name(), unix.O_PATH))
		if err != nil {
			return nil, err
		} else if root == nil {
			continue
		}
		id, idErr := required(root.GetXattr(wire.SnapIDXattr))
		taken, timeErr := required(root.GetXattr(wire.SnapTimeXattr))
		root.Close()
		s, parseErr := a.snapshot(e.Name(), id, taken)
		if err := cmp.Or(idErr, timeErr, parseErr); err != nil {
			return nil, err
		}
		list = append(list, s)
	}
	return list, err
}

func (a *ancestor) snapshot(name, id, taken string) (snapshot, error) {
	s := snapshot{of: a, name: name}
	var sec, nsec int64
	_, err := fmt.Sscanf(id+" "+taken, "%d %d.%d", &s.id, &sec, &nsec)
	s.taken = time.Unix(sec, nsec).UTC()
	return s, err
}

// openSnapDir does not take an ordinary entry of that name, which anybody who may write there could have made.
func (a *ancestor) openSnapDir() (*node, error) {
	snapDir, err := a.Open(wire.SnapDirName, unix.O_PATH)
	if err == nil && !client.InSnapshot(wire.Ino(snapDir.Ino)) {
		snapDir.Close()
		return nil, unix.ENOENT
	}
	return snapDir, err
}

// open returns what the place held, or nil. up leaves out so many of its last names.
func (s snapshot) open(up int) (*node, error) {
	snapDir, err := ignoreAbsent(s.of.openSnapDir())
	if snapDir == nil {
		return nil, err
	}
	defer snapDir.Close()
	names := append([]string{s.name}, s.of.below...)
	n, err := ignoreAbsent(snapDir.OpenBelow(names[:len(names)-up]))
	return n, nofollow.Wrap(s.path(), err)
}

// path is that of the place in the snapshot.
func (s snapshot) path() string {
	return filepath.Join(s.of.path, wire.SnapDirName, s.name, filepath.Join(s.of.below...))
}

// changeToken is the same for two states of a directory only if nothing below it differs. It may be "".
func changeToken(dir *node) string {
	token, _, _ := dir.GetXattr("ceph.dir.rchange") // without it, the caller looks inside
	return token
}
