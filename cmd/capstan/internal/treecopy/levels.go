package treecopy

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A copy that deletes is most harmful when one of its paths lacks its last name. These checks look for that slip.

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

// checkLikeness refuses to replace most of a destination that seems to belong above or below the source. A source
// that ends in "/." is taken as it is.
func (r *run) checkLikeness() error {
	if !r.Delete || r.SourceDir != nil || r.roots.dst == nil || r.roots.copy != "" || strings.HasSuffix(r.Source, "/.") {
		return nil
	}
	srcName, dstName := lastName(r.Source), lastName(r.Destination)
	if srcName == dstName {
		return nil
	}
	lost, kept, err := r.sampleDestination()
	if err != nil || len(lost) <= kept {
		return err
	}
	src, dst := r.roots.src, r.roots.dst
	isOthersDirectory := func(name string) bool {
		st, err := dst.StatEntry(name)
		return err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR && st.Uid != src.Uid && st.Uid != dst.Uid
	}
	var meant string
	switch {
	case hasDirectory(src, dstName) && !hasDirectory(dst, dstName):
		meant = filepath.Join(r.Source, dstName) + " as the source"
	case hasDirectory(dst, srcName) && r.sourceLacks(srcName),
		src.Uid != dst.Uid && slices.ContainsFunc(lost, isOthersDirectory): // as when a deleted home replaces all others
		meant = filepath.Join(r.Destination, srcName) + " as the destination"
	default:
		return nil
	}
	return fmt.Errorf("the contents of %s would replace most of %s, such as %q: name %s, or write %s/. if you mean that",
		r.Source, r.Destination, slices.Min(lost), meant, strings.TrimRight(r.Source, "/"))
}

// sampleDestination returns the names in the destination's first listing that the copy would delete, and counts
// those that the source has too.
func (r *run) sampleDestination() (lost []string, kept int, _ error) {
	top, err := r.roots.dst.Descend(nil)
	if err != nil {
		return nil, 0, inDestination(err)
	}
	defer top.Close()
	entries, err := top.List()
	for _, e := range entries {
		if !r.sourceLacks(e.Name) {
			kept++
		} else if !r.exclusions.Covers(e.Name, e.Kind == unix.S_IFDIR) {
			lost = append(lost, e.Name)
		}
	}
	return lost, kept, inDestination(ignoreUnreachable(err))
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
