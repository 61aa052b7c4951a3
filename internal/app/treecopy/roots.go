package treecopy

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// roots are the top directories of the two trees.
type roots struct {
	src, dst *node
	srcID    dirID
	dstID    dirID
	created  bool // dst did not exist
}

// openRoots creates the destination if it is missing, unless one tree would contain the other.
func openRoots(source, destination string) (_ *roots, err error) {
	r := &roots{}
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	if r.src, err = openRoot(source); err != nil {
		return nil, err
	}
	if err := r.src.MakeReadable(); err != nil {
		return nil, nofollow.Wrap(source, err)
	}
	r.srcID = identify(r.src)
	inside := fmt.Errorf("the destination %s is the source %s, or lies inside it", destination, source)
	if r.dst, err = openRoot(destination); errors.Is(err, unix.ENOENT) {
		if err = r.createDestination(destination, inside); err == nil {
			r.created = true
			r.dst, err = openRoot(destination)
		}
	}
	if err != nil {
		return nil, err
	}
	r.dstID = identify(r.dst)
	switch {
	case r.srcID.contains(r.dst):
		return nil, inside
	case r.dstID.contains(r.src) && !inSnapshot(r.src):
		return nil, fmt.Errorf("the source %s lies inside the destination %s", source, destination)
	}
	return r, nil
}

func openRoot(path string) (*node, error) {
	n, err := nofollow.OpenAt(unix.AT_FDCWD, path, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if n.Kind() == unix.S_IFDIR {
		return n, nil
	}
	n.Close()
	if n.Kind() == unix.S_IFLNK {
		return nil, fmt.Errorf("%s is a symbolic link: end it with a slash to use its target", path)
	}
	return nil, fmt.Errorf("%s is not a directory", path)
}

func (r *roots) createDestination(path string, inside error) error {
	above, name := filepath.Split(strings.TrimRight(path, "/"))
	parent, err := nofollow.OpenAt(unix.AT_FDCWD, above+".", unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return fmt.Errorf("the parent of %s: %w", path, err)
	}
	defer parent.Close()
	if r.srcID.contains(parent) {
		return inside
	}
	return nofollow.Wrap(path, mkdir(parent, name))
}

func (r *roots) close() {
	for _, n := range []*node{r.src, r.dst} {
		if n != nil {
			n.Close()
		}
	}
}

// errOverlap is for the overlaps that openRoots cannot see, because a mount hides the directories above it.
var errOverlap = errors.New("the source and the destination overlap here, through another mount")

func (r *roots) overlap(d *dir) bool { return r.dstID.is(d.src) || r.srcID.is(d.dst) }

// dirID recognises a directory, also through another mount of its cluster, which has another device number.
type dirID struct {
	inodeID
	cluster string
	birth   unix.StatxTimestamp // a Ceph cluster can have several file systems
}

// identify leaves out what the file system cannot tell.
func identify(n *node) dirID {
	id := dirID{inodeID: n.ID()}
	if cluster, found, _ := n.GetXattr("ceph.cluster_fsid"); found {
		var st unix.Statx_t
		if id.cluster = cluster; unix.Statx(n.FD, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st) == nil {
			id.birth = st.Btime
		}
	}
	return id
}

func (id dirID) is(n *node) bool {
	if n.Ino != id.Ino || n.Dev == id.Dev || id.cluster == "" {
		return n.ID() == id.inodeID
	}
	other := identify(n)
	return other.cluster == id.cluster && other.birth == id.birth
}

// contains reports whether n is the directory or lies below it. The search ends at an ancestor that the
// caller may not search, which a walk could not pass either.
func (id dirID) contains(n *node) bool {
	for at := n; ; {
		if id.is(at) {
			return true
		}
		parent, err := at.Open("..", unix.O_PATH)
		if err != nil {
			return false
		}
		defer parent.Close()
		if parent.ID() == at.ID() {
			return false
		}
		at = parent
	}
}

// inSnapshot reports whether a directory is in a snapshot, which no walk of the live tree reaches.
func inSnapshot(n *node) bool {
	_, found, _ := n.GetXattr("ceph.snap.btime")
	return found
}
