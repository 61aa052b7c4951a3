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

// checkLikeness looks for a destination that has little in common with the source. Scripts reuse directories for
// other contents, so most such copies only get a warning. A source that ends in "/." is taken as it is.
func (r *run) checkLikeness() error {
	src, dst := r.roots.src, r.roots.dst
	if r.SourceDir != nil || dst == nil || r.roots.copy != "" {
		return nil
	}
	if r.uid == 0 && src.Uid != 0 && dst.Uid == 0 && r.keptRecords.volumes == "." {
		return fmt.Errorf("the destination %s must belong to root, and the source does not: name a volume in it", r.Destination)
	}
	if !r.Delete && !r.changesAccess() || r.skipsChecks() {
		return nil
	}
	if err := r.checkMounted(); err != nil {
		return err
	}
	if err := r.checkTopMount(); err != nil {
		return err
	}
	extra, common, err := r.sampleDestination()
	isOthersHome := r.changesOwner() && dst.Uid != 0 && len(extra)+common > 0
	if err != nil || len(extra) <= common && !isOthersHome {
		return err
	}
	harm := fmt.Sprintf("this copy replaces the owner, mode and ACL of %s: %d:%d %o becomes %d:%d %o",
		r.Destination, dst.Uid, dst.Gid, dst.Perm(), src.Uid, src.Gid, src.Perm())
	if r.Delete && len(extra) > 0 {
		harm = fmt.Sprintf("this copy deletes much of %s, such as %q", r.Destination, slices.Min(extra))
	}
	advice := r.suspectLevel(extra)
	if r.changesOwner() && advice == "" && dst.Uid == 0 && r.hasOthersDirectory(extra) {
		advice = "it holds directories of other owners, so check both paths"
	}
	switch {
	case advice != "" && (r.Delete || r.changesOwner()):
		return r.refuse(harm + "; " + advice)
	case r.Caution != nil && r.DryRun == nil:
		return r.Caution(harm)
	}
	r.Warnings = append(r.Warnings, harm)
	return nil
}

func (r *run) skipsChecks() bool { return strings.HasSuffix(r.Source, "/.") }

func (r *run) refuse(reason string) error {
	return fmt.Errorf("nothing was done, because %s, or write %s/. if you mean that", reason, strings.TrimRight(r.Source, "/"))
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
	return r.changesOwner() || losesGroup || losesACL(accessACL) || losesACL(defaultACL) ||
		dst.Perm()&^src.Perm()&forSharing != 0 || src.Perm()&^dst.Perm()&unix.S_IWOTH != 0
}

func (r *run) changesOwner() bool { return r.uid == 0 && r.roots.src.Uid != r.roots.dst.Uid }

func sameOwner(a, b *unix.Stat_t) bool { return a.Uid == b.Uid && a.Gid == b.Gid }

// suspectLevel returns advice if the names suggest that one of the paths lacks its last name.
func (r *run) suspectLevel(extra []string) string {
	src, dst := r.roots.src, r.roots.dst
	srcName, dstName := lastName(r.Source), lastName(r.Destination)
	isOneLevelDown := func(name string) bool { return !r.sourceLacks(dstName + "/" + name) }
	switch {
	case srcName == dstName:
	case hasDirectory(src, dstName) && !hasDirectory(dst, dstName) && (r.changesOwner() || slices.ContainsFunc(extra, isOneLevelDown)):
		return "name " + filepath.Join(r.Source, dstName) + " as the source"
	case hasDirectory(dst, srcName) && r.sourceLacks(srcName):
		return "name " + filepath.Join(r.Destination, srcName) + " as the destination"
	}
	return ""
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
// destination, and the first entries of each of those.
func (r *run) hasOthersDirectory(names []string) bool {
	const maxListings = 1024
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
// stand-in for it: a link that a move has left, or an empty directory, as a bare mountpoint is.
func (r *run) isHollowedOut(name string) bool {
	st, err := r.roots.src.StatEntry(name)
	if err != nil || !hasDirectory(r.roots.dst, name) {
		return false
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return !r.exclusions.Covers(name, true)
	}
	return isEmptyDirectory(r.Source+"/"+name) && r.deletesIn(r.exclusions, name, true)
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
