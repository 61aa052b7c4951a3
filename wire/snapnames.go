package wire

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// SnapRef names a snapshot wherever its root has been moved. No later snapshot has the same.
type SnapRef struct {
	Root Ino
	ID   SnapID
}

const snapRefFormat = "/" + SnapDirName + "/by-id/%x/%d"

// Path may be the root of a mount, or the path of a key. No directory lists it.
func (r SnapRef) Path() string { return fmt.Sprintf(snapRefFormat, uint64(r.Root), uint64(r.ID)) }

// ParseSnapRef is the inverse of SnapRef.Path.
func ParseSnapRef(path string) (SnapRef, bool) {
	var r SnapRef
	_, err := fmt.Sscanf(path, snapRefFormat, (*uint64)(&r.Root), (*uint64)(&r.ID))
	if err != nil || r.Root == 0 || r.ID == 0 || r.Path() != path {
		return SnapRef{}, false
	}
	return r, true
}

// MaxSnapGroup limits the directories that one request snapshots.
const MaxSnapGroup = 128

// SnapGroupXattr is set on a .snap, to a SnapGroupValue. That takes a snapshot of its directory and
// of some others at one instant.
const SnapGroupXattr = "ceph.snap.group"

// SnapGroupValue is the name of the snapshots, and a slash and a decimal number for each other directory.
func SnapGroupValue(name string, others []Ino) []byte {
	value := []byte(name)
	for _, dir := range others {
		value = fmt.Appendf(value, "/%d", uint64(dir))
	}
	return value
}

// ParseSnapGroupValue is the inverse of SnapGroupValue.
func ParseSnapGroupValue(value []byte) (name string, others []Ino, ok bool) {
	fields := strings.Split(string(value), "/")
	for _, field := range fields[1:] {
		n, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			return "", nil, false
		}
		others = append(others, Ino(n))
	}
	return fields[0], others, true
}

// Roots returns the directories of a create, or nil if they are too many or not distinct.
func (r *SnapRequest) Roots() []Ino {
	roots := []Ino{r.Dir}
	if r.Group != nil {
		roots = append(roots, r.Group.Others...)
	}
	if len(roots) > MaxSnapGroup || slices.Contains(roots, 0) {
		return nil
	}
	if len(slices.Compact(slices.Sorted(slices.Values(roots)))) < len(roots) {
		return nil
	}
	return roots
}
