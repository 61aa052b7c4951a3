package treecopy

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// A copy is most harmful when one of its paths lacks its last names. These checks look for that slip.

// checkLevels refuses to restore a snapshot's directory over its own parent or child.
func (r *roots) checkLevels(c *Copy) error {
	src, dst := livePlaceOf(r.src, r.dst), placeOf(r.dst)
	if src.Below(dst) {
		return fmt.Errorf("the source %s is the snapshot of a directory inside the destination %s, so all beside it would be deleted: "+
			"name that directory itself as the destination", c.Source, c.Destination)
	}
	if dst.Below(src) && !c.sourceLacks(dst.From(src)) {
		return fmt.Errorf("the source %s is the snapshot of a directory above the destination %s: to restore the destination, "+
			"name %s as the source", c.Source, c.Destination, filepath.Join(c.Source, dst.From(src)))
	}
	return nil
}

// checkLikeness refuses to empty a destination, or to take it from its users, if it has little in common with the
// source. A source that ends in "/." is taken as it is.
func (r *run) checkLikeness() error {
	src, dst := r.roots.src, r.roots.dst
	if r.SourceDir != nil || dst == nil || r.roots.copy != "" {
		return nil
	}
	if r.uid == 0 && src.Uid != 0 && dst.Uid == 0 && r.keptRecords.volumes == "." {
		return fmt.Errorf("the destination %s must belong to root, and the source does not: name a volume in it", r.Destination)
	}
	if !r.Delete && !r.changesAccess() || strings.HasSuffix(r.Source, "/.") {
		return nil
	}
	extra, common, err := r.sampleDestination()
	isOthersHome := r.uid == 0 && dst.Uid != 0 && src.Uid != dst.Uid && len(extra)+common > 0
	if err != nil {
		return err
	}
	if len(extra) <= common && !isOthersHome {
		return r.checkEmptied()
	}
	harm := fmt.Sprintf("replaces the owner, mode and ACL of %s: %d:%d %o becomes %d:%d %o",
		r.Destination, dst.Uid, dst.Gid, dst.Perm(), src.Uid, src.Gid, src.Perm())
	if r.Delete && len(extra) > 0 {
		harm = fmt.Sprintf("deletes much of %s, such as %q", r.Destination, slices.Min(extra))
	}
	if advice := r.suspectSlip(extra, common); advice != "" {
		return fmt.Errorf("nothing was done, because this copy %s; %s, or write %s/. if you mean that",
			harm, advice, strings.TrimRight(r.Source, "/"))
	}
	r.Warnings = append(r.Warnings, "this copy "+harm)
	return nil
}

// checkEmptied doubts a copy that deletes all in a directory at the top because the source's is empty. A mount may be
// missing, or the paths may be swapped.
func (r *run) checkEmptied() error {
	if !r.Delete || r.DryRun != nil {
		return nil
	}
	entries, err := r.firstListing()
	for _, e := range entries {
		if !hasDirectory(r.roots.src, e.Name) || !hasDirectory(r.roots.dst, e.Name) || !isEmptyDirectory(r.Source+"/"+e.Name) ||
			!r.deletesIn(r.exclusions, e.Name, true) {
			continue
		}
		harm := fmt.Sprintf("this copy empties %s, because %s is empty", filepath.Join(r.Destination, e.Name), filepath.Join(r.Source, e.Name))
		if r.Attended {
			return fmt.Errorf("nothing was done: %s; check both paths and the mounts, or write %s/. if you mean that",
				harm, strings.TrimRight(r.Source, "/"))
		}
		if r.hasOthersDirectory([]string{e.Name}) {
			r.Warnings = append(r.Warnings, harm)
			break
		}
	}
	return err
}

// changesAccess reports whether users may lose rights when the destination gets the attributes of the source, or
// everybody may then write to it.
func (r *run) changesAccess() bool {
	const forSharing = unix.S_ISGID | unix.S_ISVTX | unix.S_IRWXG | unix.S_IRWXO
	src, dst := r.roots.src, r.roots.dst
	losesACL := func(name string) bool {
		ours, has, _ := dst.GetXattr(name) // the copy reports a failure
		theirs, _, _ := src.GetXattr(name)
		return has && ours != theirs
	}
	losesGroup := src.Gid != dst.Gid && (r.uid == 0 || src.Uid == r.uid)
	return r.locksOut() || losesGroup || losesACL(accessACL) || losesACL(defaultACL) ||
		dst.Perm()&^src.Perm()&forSharing != 0 || src.Perm()&^dst.Perm()&unix.S_IWOTH != 0
}

// locksOut reports whether the destination gets another user for its owner, or is closed to others.
func (r *run) locksOut() bool {
	src, dst := r.roots.src, r.roots.dst
	return r.uid == 0 && src.Uid != dst.Uid || dst.Perm()&^src.Perm()&unix.S_IXOTH != 0
}

func sameOwner(a, b *unix.Stat_t) bool { return a.Uid == b.Uid && a.Gid == b.Gid }

// suspectSlip returns advice if the copy should not go on. A script may reuse a directory for other contents, so it is
// stopped only if the names or the owners there suggest that another one was meant.
func (r *run) suspectSlip(extra []string, common int) string {
	src, dst := r.roots.src, r.roots.dst
	srcName, dstName := lastName(r.Source), lastName(r.Destination)
	isRenamed := srcName != dstName
	isUnrelated := len(extra) > 10*common || // a few names may be the same by chance
		isRenamed && (len(extra) > 3*common || !sameOwner(&src.Stat_t, &dst.Stat_t))
	switch {
	case r.Delete && r.isMadeForEmptying():
		return ""
	case !r.Delete && !r.locksOut(): // too little harm to stop a script
	case isRenamed && hasDirectory(src, dstName) && !hasDirectory(dst, dstName):
		return "name " + filepath.Join(r.Source, dstName) + " as the source"
	case isRenamed && hasDirectory(dst, srcName) && r.sourceLacks(srcName):
		return "name " + filepath.Join(r.Destination, srcName) + " as the destination"
	case isUnrelated && r.hasOthersDirectory(extra):
		return "it holds directories of other owners, so check both paths and that the source is mounted"
	}
	if r.Attended && r.DryRun == nil {
		return "check both paths"
	}
	return ""
}

// isMadeForEmptying knows the sources with which people empty a tree by rsync. By hand, mktemp also makes mountpoints.
func (r *run) isMadeForEmptying() bool {
	name := lastName(r.Source)
	return (strings.Contains(name, "empty") || strings.HasPrefix(name, "tmp.") && !r.Attended) && isEmptyDirectory(r.Source)
}

func isEmptyDirectory(path string) bool {
	dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return false
	}
	_, err = dir.Readdirnames(1)
	return dir.Close() == nil && errors.Is(err, io.EOF)
}

// hasOthersDirectory looks for one whose user or group is that of neither root. It tries some entries of the
// destination, and what the first few of them hold.
func (r *run) hasOthersDirectory(names []string) bool {
	const maxListings = 16
	src, dst := r.roots.src, r.roots.dst
	isOthers := func(parent *node, name string) bool {
		st, err := parent.StatEntry(name) // the copy reports what it cannot reach
		return err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR && !sameOwner(&st, &src.Stat_t) && !sameOwner(&st, &dst.Stat_t)
	}
	holdsOthers := func(name string) bool {
		dir, err := dst.Open(name, unix.O_PATH|unix.O_DIRECTORY)
		if err != nil {
			return false
		}
		defer dir.Close()
		entries, err := dir.List()
		return err == nil && slices.ContainsFunc(entries, func(e treewalk.Entry) bool { return isOthers(dir, e.Name) })
	}
	return slices.ContainsFunc(names, func(name string) bool { return isOthers(dst, name) }) ||
		slices.ContainsFunc(names[:min(len(names), maxListings)], holdsOthers)
}

// sampleDestination returns the names in the destination's first listing that --delete would delete or empty, and counts
// those that the source has too.
func (r *run) sampleDestination() (extra []string, common int, _ error) {
	entries, err := r.firstListing()
	for _, e := range entries {
		switch {
		case e.Name == "lost+found", r.keptRecords.InTree(e.Name):
		case r.Delete && r.isHollowedOut(e.Name):
			extra = append(extra, e.Name)
		case !r.sourceLacks(e.Name):
			common++
		case !r.exclusions.Covers(e.Name, e.Kind == unix.S_IFDIR):
			extra = append(extra, e.Name)
		}
	}
	return extra, common, err
}

func (r *run) firstListing() ([]treewalk.Entry, error) {
	top, err := r.roots.dst.Descend(nil)
	if err != nil {
		return nil, inDestination(err)
	}
	defer top.Close()
	entries, err := top.List()
	return entries, inDestination(ignoreUnreachable(err))
}

// isHollowedOut reports whether a directory of the destination would lose its contents because the source has only a
// stand-in for it: a link that a move has left, or an empty directory of root, as a bare mountpoint is.
func (r *run) isHollowedOut(name string) bool {
	st, err := r.roots.src.StatEntry(name)
	if err != nil || !hasDirectory(r.roots.dst, name) {
		return false
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return !r.exclusions.Covers(name, true)
	}
	return st.Uid == 0 && isEmptyDirectory(r.Source+"/"+name) && r.deletesIn(r.exclusions, name, true)
}

func hasDirectory(parent *node, name string) bool {
	st, err := parent.StatEntry(name)
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR && name != "/"
}

// lastName also finds the name that "." stands for.
func lastName(path string) string {
	if full, err := filepath.Abs(path); err == nil {
		path = full
	}
	return filepath.Base(path)
}
