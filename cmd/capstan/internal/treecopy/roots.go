package treecopy

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// roots are the top directories of the two trees.
type roots struct {
	src, dst   *node // dst is nil in a dry run if it does not exist
	srcID      dirID
	dstID      dirID
	created    bool // dst did not exist
	inSnapshot bool // src is
	// file is the only entry of src to copy, if any, and copy its name in dst.
	file, copy string
}

// openRoots creates the destination if it is missing, unless one tree would contain the other.
func openRoots(c *Copy) (_ *roots, err error) {
	r := &roots{}
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	if r.src, err = openRoot(c.Source, c.SourceDir); err != nil {
		return nil, err
	}
	if r.src.Kind() != unix.S_IFDIR {
		return r, r.openForFile(c.Source, c.Destination)
	}
	if err := r.src.MakeReadable(); err != nil {
		return nil, nofollow.Wrap(c.Source, err)
	}
	r.srcID, r.inSnapshot = identify(r.src), inSnapshot(r.src)
	inside := fmt.Errorf("the destination %s is the source %s, or lies inside it", c.Destination, c.Source)
	if r.dst, err = openRoot(c.Destination, c.DestinationDir); errors.Is(err, unix.ENOENT) && c.Destination != "" {
		err = r.createDestination(c, inside)
		if c.DryRun != nil {
			return r, err
		}
	}
	if err != nil {
		return nil, err
	}
	r.dstID = identify(r.dst)
	deletes := c.Delete && c.SourceDir == nil // a caller that has opened the directories has checked them
	switch {
	case r.dst.Kind() != unix.S_IFDIR:
		return nil, fmt.Errorf("%s is not a directory", c.Destination)
	case r.srcID.contains(r.dst), deletes && !r.inSnapshot && placeOf(r.dst).Below(placeOf(r.src)):
		return nil, inside
	case deletes && r.inSnapshot:
		return r, r.checkLevels(c)
	case !r.inSnapshot && (r.dstID.contains(r.src) || deletes && placeOf(r.src).Below(placeOf(r.dst))):
		return nil, fmt.Errorf("the source %s lies inside the destination %s", c.Source, c.Destination)
	}
	return r, nil
}

// openParent returns the directory of the last name in a path, which is empty if the path ends in a slash.
func openParent(path string) (parent *node, name string, err error) {
	above, name := filepath.Split(path)
	if path == "" {
		return nil, "", unix.ENOENT
	}
	parent, err = nofollow.OpenTyped(above + ".")
	return parent, name, err
}

// openRoot opens anything but a symbolic link.
func openRoot(path string, opened *node) (*node, error) {
	if opened != nil {
		return opened.Descend(nil)
	}
	parent, name, err := openParent(path)
	if err != nil {
		return nil, nofollow.Wrap(path, err)
	}
	defer parent.Close()
	n, err := parent.Open(cmp.Or(name, "."), unix.O_PATH)
	if err == nil && n.Kind() == unix.S_IFLNK {
		n.Close()
		return nil, fmt.Errorf("%s is a symbolic link: end it with a slash to use its target", path)
	}
	return n, nofollow.Wrap(path, err)
}

func (r *roots) createDestination(c *Copy, inside error) error {
	parent, name, err := openParent(strings.TrimRight(c.Destination, "/"))
	if err != nil {
		return fmt.Errorf("the parent of %s: %w", c.Destination, err)
	}
	defer parent.Close()
	switch {
	case r.srcID.contains(parent):
		return inside
	case c.DryRun != nil:
		return nil
	}
	if err = mkdir(parent, name); err == nil {
		r.created = true
		r.dst, err = parent.Open(name, unix.O_PATH|unix.O_DIRECTORY)
	}
	return nofollow.Wrap(c.Destination, err)
}

// openForFile takes a destination that is a directory for the place of the copy, as cp does.
func (r *roots) openForFile(source, destination string) (err error) {
	r.src.Close()
	if r.src, r.file, err = openParent(source); err != nil {
		return nofollow.Wrap(source, err)
	}
	r.inSnapshot = inSnapshot(r.src)
	switch r.dst, err = openRoot(destination, nil); {
	case err == nil && r.dst.Kind() == unix.S_IFDIR:
		r.copy = r.file
		return nil
	case err != nil && !errors.Is(err, unix.ENOENT):
		return err
	}
	r.dst.Close()
	r.dst, r.copy, err = openParent(destination)
	return nofollow.Wrap(destination, err)
}

// openTop returns the roots for a walk, after which the caller closes src.
func (r *run) openTop() (*dir, error) {
	src, err := r.roots.src.Descend(nil)
	if err != nil {
		return nil, inSource(err)
	}
	d := &dir{src: src, dst: r.roots.dst, single: r.roots.copy, partial: r.roots.copy != "" || r.Pick != nil}
	if d.dst != nil {
		err = inDestination(d.dst.Stat())
	}
	if !d.partial {
		err = errors.Join(err, inSource(src.MakeReadable()))
	} else {
		d.inherits = true
		d.choose(r.pickedNames())
		r.findVirtualXattrs(d)
		if d.virtual && err == nil {
			_, err = r.findDirLayout(d)
		}
	}
	if err != nil {
		src.Close()
		return nil, err
	}
	return d, nil
}

func (r *run) pickedNames() []string {
	if r.Pick != nil {
		return r.Pick.Names
	}
	return []string{r.roots.file}
}

func (r *roots) close() {
	r.src.Close()
	r.dst.Close()
}

// errOverlap is for the overlaps that openRoots cannot see, because a mount hides the directories above it.
var errOverlap = errors.New("the source and the destination overlap here, through another mount")

func (r *roots) overlap(d *dir) bool { return r.dstID.is(d.src) || r.srcID.is(d.dst) }

// dirID recognises a directory, also through another mount of its cluster, which has another device number.
type dirID struct {
	inodeID
	cluster  string
	snapshot string              // a mount of a snapshot shows the numbers of the live tree
	birth    unix.StatxTimestamp // a Ceph cluster can have several file systems
}

// identify leaves out what the file system cannot tell.
func identify(n *node) dirID {
	id := dirID{inodeID: n.ID()}
	if cluster, found, _ := n.GetXattr("ceph.cluster_fsid"); found {
		var st unix.Statx_t
		id.cluster = cluster
		id.snapshot, _, _ = n.GetXattr("ceph.snap.id")
		if unix.Statx(n.FD, "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &st) == nil {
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
	return other.cluster == id.cluster && other.snapshot == id.snapshot && other.birth == id.birth
}

// placeOf sees what contains cannot: the ancestors of a mount's root, and the live directory of a snapshot's.
func placeOf(n *node) localmount.Place {
	dir, err := os.Readlink(n.ProcPath())
	if err != nil {
		return localmount.Place{}
	}
	return localmount.PlaceOf(dir)
}

// livePlaceOf is placeOf for a directory in a snapshot.
func livePlaceOf(n, live *node) localmount.Place {
	dir, err := os.Readlink(n.ProcPath())
	if err != nil {
		return localmount.Place{}
	}
	return cmp.Or(localmount.PlaceOf(dir), localmount.LivePlaceOf(dir, live.ProcPath()))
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
