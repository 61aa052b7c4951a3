package treestat

import (
	"crypto/sha256"
	"fmt"
)

// maxLinkNames bounds the memory of otherNames to about 300 MiB.
const maxLinkNames = 1 << 22

// otherNames tracks the matching files that have several names. The statistics count such a file only under
// its oldest name, so the others may lie in directories that they rule out. If so, a second walk finds them.
type otherNames struct {
	seen    map[[16]byte]struct{} // digests of paths
	missing map[uint64]uint64     // names not yet seen, by inode
}

// add reports whether the path is new.
func (o *otherNames) add(ino, links uint64, path string) (isNew bool, _ error) {
	if o.seen == nil {
		o.seen, o.missing = map[[16]byte]struct{}{}, map[uint64]uint64{}
	}
	sum := sha256.Sum256([]byte(path))
	digest := [16]byte(sum[:16])
	if _, seen := o.seen[digest]; seen {
		return false, nil
	}
	if len(o.seen) == maxLinkNames {
		return false, fmt.Errorf("more than %d names of hard-linked files match: search a smaller tree, or use find(1)", maxLinkNames)
	}
	o.seen[digest] = struct{}{}
	left, known := o.missing[ino]
	if !known {
		left = links
	}
	o.missing[ino] = left - 1
	if left == 1 {
		delete(o.missing, ino)
	}
	return true, nil
}

func (o *otherNames) anyMissing() bool { return len(o.missing) > 0 }
