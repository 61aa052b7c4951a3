package treecopy

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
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

// checkMount refuses to change a mount in the destination, if the source shows only what lies under its mountpoint.
// A snapshot has nothing of other mounts, so a restore or a mirror could not save what it replaces there either.
func (r *run) checkMount(parent *dir, src, old *node) error {
	if old == nil || r.DestinationDir == nil && !r.Delete || !old.MountedIn(parent.dst) {
		return nil
	}
	if r.DestinationDir != nil || r.roots.inSnapshot || isEmptyDir(src) && !isEmptyDir(old) && !src.MountedIn(parent.src) {
		return nofollow.ErrOtherMount
	}
	return nil
}

// isEmptyDir is false if the directory cannot be read, which the copy then reports.
func isEmptyDir(n *node) bool {
	dir, err := n.Descend(nil)
	if err != nil {
		return false
	}
	defer dir.Close()
	entries, err := dir.List()
	return err == nil && len(entries) == 0
}

// deletesMostFilesIn walks a directory of the destination. A bare mountpoint need not be empty, since programs may
// have written to it.
func (r *run) deletesMostFilesIn(dir string) bool {
	var deleted, kept int
	err := fs.WalkDir(os.DirFS(r.Destination), dir, func(name string, e fs.DirEntry, unreadable error) error {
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
