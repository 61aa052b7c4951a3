package treecopy

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// checkMounted refuses to delete the copy of a file system that is missing from the source.
func (r *run) checkMounted() error {
	if !r.Delete {
		return nil
	}
	top, err := os.Readlink(r.roots.src.ProcPath())
	if err != nil {
		return err
	}
	points, err := localmount.MissingFrom(top)
	for _, point := range points {
		below, err := filepath.Rel(top, point)
		if err != nil || !filepath.IsLocal(below) { // the source lies in that file system
			below = "."
		}
		if r.deletesMostFilesIn(below) {
			return r.refuse(fmt.Sprintf("%s is in fstab but not mounted, so this copy would empty %s; mount it",
				point, filepath.Join(r.Destination, below)))
		}
	}
	return err
}

// checkMount refuses to empty a mount in the destination, if the source shows only what lies under a mountpoint. A restore
// or a mirror changes no such mount at all, because it could not save what it replaces there in its snapshot.
func (r *run) checkMount(parent *dir, name string, src, old *node) error {
	if old == nil || r.DestinationDir == nil && (src.Kind() != unix.S_IFDIR || old.Kind() != unix.S_IFDIR) || !old.MountedIn(parent.dst) {
		return nil
	}
	if r.DestinationDir != nil {
		return nofollow.ErrOtherMount
	}
	const ownCopy = "exclude this directory, and name it as the destination of another copy"
	if has, err := r.mayChangeRecords(old, src); err != nil {
		return err
	} else if has { // the run knows only the records at its top
		return fmt.Errorf("%w, which has volumes or records of Capstan: %s", nofollow.ErrOtherMount, ownCopy)
	}
	if r.Delete && !r.skipsChecks() && !src.MountedIn(parent.src) && r.deletesMostFilesIn(parent.path(name)) {
		return fmt.Errorf("%w, and the copy would delete most of its files that are not excluded: %s", nofollow.ErrOtherMount, ownCopy)
	}
	return nil
}

// checkTopMount is checkMount for the roots of a copy from a snapshot, whose paths differ only in that snapshot.
func (r *run) checkTopMount() error {
	source, sourceErr := os.Readlink(r.roots.src.ProcPath())
	destination, destinationErr := os.Readlink(r.roots.dst.ProcPath())
	if err := cmp.Or(sourceErr, destinationErr); err != nil || !r.Delete || !r.roots.inSnapshot {
		return err
	}
	above, inSnapshots, _ := strings.Cut(source, "/"+wire.SnapDirName+"/")
	_, below, _ := strings.Cut(inSnapshots, "/")
	if below == "" || filepath.Join(above, below) != destination {
		return nil
	}
	mounts, err := localmount.List()
	if slices.ContainsFunc(mounts, func(m localmount.Info) bool { return m.Point == destination }) && r.deletesMostFilesIn(".") {
		return r.refuse(fmt.Sprintf("the snapshot has nothing of the file system that is mounted at %s", r.Destination))
	}
	return err
}

// deletesMostFilesIn walks a directory of the destination. A bare mountpoint need not be empty, since programs may
// have written to it.
func (r *run) deletesMostFilesIn(dir string) bool {
	var deleted, kept int
	err := fs.WalkDir(byteFS(r.Destination), dir, func(name string, e fs.DirEntry, unreadable error) error {
		switch {
		case r.ctx.Err() != nil: // which ends the copy too
			return r.ctx.Err()
		case unreadable != nil, name == ".": // the copy reports a failure, and deletes nothing there
		case r.exclusions.Covers(name, e.IsDir()):
			if e.IsDir() {
				return fs.SkipDir
			}
		case r.sourceLacks(name):
			deleted++
		case !e.IsDir():
			kept++
		}
		return nil
	})
	return err == nil && deleted > kept
}
