package snapsync

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

type node = nofollow.Node

// liveDir is a directory that is held open with its real .snap, so no rename or link can lead a command
// elsewhere after it has looked at the path.
type liveDir struct {
	*node
	snapDir *node
	path    string // only for people
}

func openLive(path string) (*liveDir, error) {
	n, err := nofollow.OpenTyped(path)
	if err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	return liveDirOf(n, path)
}

// liveDirOf closes n, or its result does.
func liveDirOf(n *node, path string) (*liveDir, error) {
	snapDir, err := openSnapDir(n, path)
	if err != nil {
		n.Close()
		return nil, err
	}
	return &liveDir{n, snapDir, path}, nil
}

func openSnapDir(dir *node, path string) (*node, error) {
	var fs unix.Statfs_t
	if err := unix.Fstatfs(dir.FD, &fs); err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	snapDir, err := dir.Open(wire.SnapDirName, unix.O_PATH)
	switch {
	case fs.Type != unix.FUSE_SUPER_MAGIC || errors.Is(err, unix.ENOENT):
		err = noSnapDir(path, &fs)
	case err != nil:
		err = nofollow.Wrap(filepath.Join(path, wire.SnapDirName), err)
	case !client.InSnapshot(wire.Ino(snapDir.Ino)):
		err = fmt.Errorf("%q is an ordinary entry, which hides the snapshots: rename it", filepath.Join(path, wire.SnapDirName))
	default:
		return snapDir, nil
	}
	snapDir.Close()
	return nil, err
}

func noSnapDir(path string, fs *unix.Statfs_t) error {
	if fs.Type != unix.FUSE_SUPER_MAGIC {
		return fmt.Errorf("%q %w", path, localmount.ErrNotOnMount)
	}
	return fmt.Errorf("%q is not a live directory in a Capstan mount: it lies in a snapshot, or its mount is older than version 0.3.0", path)
}

func hasSnapDir(dir *node) bool {
	snapDir, err := openSnapDir(dir, "")
	snapDir.Close()
	return err == nil
}

func (d *liveDir) close() {
	d.Close()
	d.snapDir.Close()
}

// realPath is the present one, without symbolic links.
func realPath(n *node) (string, error) { return os.Readlink(n.ProcPath()) }

func (d *liveDir) mountsBelow() (points []string, _ error) {
	path, pathErr := realPath(d.node)
	mounts, err := localmount.List()
	for _, m := range mounts {
		if strings.HasPrefix(m.Point, strings.TrimSuffix(path, "/")+"/") {
			points = append(points, m.Point)
		}
	}
	return points, cmp.Or(pathErr, err)
}

func (d *liveDir) pinned(name string) string { return d.snapDir.ProcPath() + "/" + name }
func (d *liveDir) shown(name string) string  { return filepath.Join(d.path, wire.SnapDirName, name) }

func (d *liveDir) cluster() (string, error) {
	id, found, err := d.GetXattr("ceph.cluster_fsid")
	if !found {
		return "", nofollow.Wrap(d.path, cmp.Or(err, errors.New("it is not in a Capstan mount")))
	}
	return id, nil
}

// isCurrent is false if its mount or rank 0 is older than version 0.4.0.
func (d *liveDir) isCurrent() bool {
	_, found, err := d.snapDir.GetXattr(fmt.Sprint(wire.SnapSchedulesXattr, uint64(math.MaxUint64)))
	return found || err != nil
}

// list returns some snapshots, oldest first.
func (d *liveDir) list(wanted func(name string) bool) ([]Snapshot, error) {
	list, err := listIn(d.snapDir.ProcPath(), wanted)
	for i := range list {
		list[i].Path = d.shown(list[i].Name)
	}
	return list, nofollow.Wrap(d.shown(""), err)
}

// open returns a directory in a snapshot.
func (d *liveDir) open(name string, below ...string) (*node, error) {
	n, err := d.snapDir.Descend(append([]string{name}, below...))
	return n, nofollow.Wrap(d.shown(""), err)
}

func (d *liveDir) take(name string) (Snapshot, error) {
	if err := nofollow.Call("mkdir "+d.shown(name), func() error { return unix.Mkdirat(d.snapDir.FD, name, 0o700) }); err != nil {
		return Snapshot{}, explain(err)
	}
	s, err := describe(d.pinned(name))
	s.Path = d.shown(name)
	return s, err
}

func (d *liveDir) remove(list ...Snapshot) (err error) {
	for _, s := range list {
		err = errors.Join(err, nofollow.Wrap(s.Path, d.snapDir.Rmdir(s.Name)))
	}
	return err
}

func stamped(prefix string) string { return prefix + time.Now().UTC().Format(mirrorname.TimeLayout) }

// location is a path at or below DIR/.snap/NAME.
type location struct {
	*liveDir
	name  string
	below []string
}

// locate splits a path as it was typed, at the first real .snap. What follows that is not looked at.
func locate(path string) (*location, error) {
	whole := path
	if !filepath.IsAbs(path) { // the working directory may lie in the snapshot
		cwd, err := unix.Getwd()
		if err != nil {
			return nil, nofollow.Wrap("the working directory", err)
		}
		whole = cwd + "/" + path
	}
	n, rest, err := nofollow.OpenTypedUntil(whole, func(dir *node, name string) bool {
		return name == wire.SnapDirName && hasSnapDir(dir)
	})
	if err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	dirPath, err := realPath(n)
	if link := linkBeforeDots(n, rest); link != "" {
		err = fmt.Errorf("%q has .. after the symbolic link %q: give the path without that link", path, link)
	}
	rest = nofollow.Names(filepath.Join(rest...))
	if len(rest) < 2 || rest[0] != wire.SnapDirName {
		err = cmp.Or(err, fmt.Errorf("%q is not in a snapshot: give a path like DIR/.snap/NAME", path))
	}
	if err != nil {
		n.Close()
		return nil, err
	}
	dir, err := liveDirOf(n, dirPath)
	return &location{dir, rest[1], rest[2:]}, err
}

// linkBeforeDots returns a symbolic link among the names below dir that precedes a "..", or "". The kernel would
// go to the parent of the link's target.
func linkBeforeDots(dir *node, names []string) string {
	for i, name := range names {
		if !slices.Contains(names[i+1:], "..") {
			break
		}
		st, err := dir.StatEntry(filepath.Join(names[:i+1]...))
		if err == nil && st.Mode&unix.S_IFMT == unix.S_IFLNK {
			return name
		}
	}
	return ""
}

// splitLast leaves each ".." to the kernel, unlike filepath.Clean.
func splitLast(path string) (above, name string) {
	for len(path) > 1 && (strings.HasSuffix(path, "/") || strings.HasSuffix(path, "/.")) {
		path = path[:len(path)-1]
	}
	return filepath.Split(path)
}

// openSource returns the directory that the path names.
func (at *location) openSource() (*node, error) {
	n, err := at.open(at.name, at.below...)
	if errors.Is(err, unix.ENOTDIR) {
		err = fmt.Errorf("%q is not a directory: bring back a single file with capstan undelete or capstan copy", at.sourcePath())
	}
	return n, err
}

func (at *location) sourcePath() string {
	return filepath.Join(at.shown(at.name), filepath.Join(at.below...))
}

// LivePath returns the path in the live tree of a directory in a snapshot.
func LivePath(path string) (string, error) {
	at, err := locate(path)
	if err != nil {
		return "", err
	}
	defer at.close()
	return filepath.Join(at.path, filepath.Join(at.below...)), nil
}
