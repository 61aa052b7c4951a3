package snapdiff

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// getter reads the xattrs of one inode.
type getter func(name string) (string, error)

func getterOf(n *nofollow.Node) getter {
	return func(name string) (string, error) {
		value, found, err := n.GetXattr(name)
		if err == nil && !found {
			err = nofollow.Wrap(name, syscall.ENODATA)
		}
		return value, err
	}
}

// version is one snapshot, or the live tree.
type version struct {
	id   string // "": live
	mask uint64 // turns st_ino into the number in the live tree
}

// versionOf takes any directory in it, and that one's st_ino.
func versionOf(dir getter, ino uint64) (version, error) {
	id, idErr := dir(wire.SnapIDXattr)
	if errors.Is(idErr, syscall.ENODATA) {
		return version{}, nil
	}
	text, inoErr := dir(wire.SnapInoXattr)
	live, parseErr := strconv.ParseUint(text, 10, 64)
	return version{id, ino ^ live}, cmp.Or(idErr, inoErr, parseErr)
}

// InoMask returns the value whose XOR turns st_ino at or below dir into the number that a Change has.
func InoMask(dir *nofollow.Node) (uint64, error) {
	v, err := versionOf(getterOf(dir), dir.Ino)
	return v.mask, err
}

// Pair is two snapshots of one directory. It compares single inodes, for a caller that walks them itself.
type Pair struct{ old, new version }

// hasLive reports whether one side is the live tree, for which no rank or OSD knows what has changed.
func (p Pair) hasLive() bool { return p.old.id == "" || p.new.id == "" }

// NewPair takes a directory in each.
func NewPair(from, to *nofollow.Node) (Pair, error) {
	a, oldErr := versionOf(getterOf(from), from.Ino)
	b, newErr := versionOf(getterOf(to), to.Ino)
	return Pair{a, b}, cmp.Or(oldErr, newErr)
}

// SameInode reports whether both are states of one inode.
func (p Pair) SameInode(from, to *nofollow.Node) bool {
	return from.Ino^p.old.mask == to.Ino^p.new.mask && from.Kind() == to.Kind()
}

// Names returns those of a directory at or below which something may differ, or false if they are too many.
func (p Pair) Names(from, to *nofollow.Node) (names []string, fits bool, _ error) {
	return p.names(getterOf(from), getterOf(to))
}

// Ranges returns those of a file that may differ in its new state.
func (p Pair) Ranges(from, to *nofollow.Node) ([]Range, error) {
	return p.ranges(getterOf(from), getterOf(to), from.Size, to.Size)
}

// SettingsDiffer compares the layouts and quotas of two directories in snapshots.
func SettingsDiffer(from, to *nofollow.Node) (bool, error) {
	return settingsDiffer(getterOf(from), getterOf(to))
}

func settingsDiffer(from, to getter) (bool, error) {
	var digests [2]string
	for i, get := range [...]getter{from, to} {
		var err error
		if digests[i], err = get(wire.SnapSettingsXattr); err != nil && !errors.Is(err, syscall.ENODATA) {
			return true, err
		}
	}
	return digests[0] != digests[1], nil
}

// changed returns the items of the xattr, or false if they do not fit one.
func changed(inode getter, other version) ([]string, bool, error) {
	text, err := inode(wire.SnapChangedXattr + other.id)
	switch {
	case errors.Is(err, syscall.E2BIG):
		return nil, false, nil
	case errors.Is(err, syscall.EINVAL):
		err = errors.New("the two snapshots are not of the same directory")
	}
	return strings.FieldsFunc(text, func(r rune) bool { return r == 0 }), true, err
}

func (p Pair) names(from, to getter) ([]string, bool, error) {
	if p.hasLive() { // without the change counter, all entries are compared
		before, oldErr := from("ceph.dir.rchange")
		after, newErr := to("ceph.dir.rchange")
		return nil, oldErr == nil && newErr == nil && before == after, nil
	}
	before, fits, oldErr := changed(from, p.new)
	after, fitsToo, newErr := changed(to, p.old)
	return slices.Compact(slices.Sorted(slices.Values(append(before, after...)))), fits && fitsToo, cmp.Or(oldErr, newErr)
}

// Moved reports whether a file has been moved to another pool between its two states. All its objects
// are new then, so Ranges has all of it, unless nothing else has happened to the file.
func (p Pair) Moved(from, to *nofollow.Node) (bool, error) {
	moved, _, err := compareVersions(getterOf(from), getterOf(to))
	return moved, err
}

// compareVersions finds no move through a mount before version 0.6.0.
func compareVersions(from, to getter) (moved, changed bool, _ error) {
	var change, moves [2]uint64
	for i, get := range [...]getter{from, to} {
		text, err := get(userxattr.SnapVersion)
		if errors.Is(err, syscall.ENODATA) {
			return false, true, nil
		} else if err != nil {
			return false, true, err
		}
		if _, err := fmt.Sscan(text, &change[i], &moves[i]); err != nil {
			return false, true, fmt.Errorf("version %q: %w", text, err)
		}
	}
	return moves[0] != moves[1], change[0] != change[1], nil
}

func (p Pair) ranges(from, to getter, oldSize, newSize int64) (list []Range, _ error) {
	if moved, edited, err := compareVersions(from, to); moved && !edited || err != nil {
		return nil, err
	}
	before, fits, oldErr := changed(from, p.new)
	after, fitsToo, newErr := changed(to, p.old)
	isRange := func(text string) bool { return text[0] <= '9' }
	same := min(oldSize, newSize) // beyond this, all counts as changed
	if !fits || !fitsToo || !slices.Equal(slices.DeleteFunc(before, isRange), slices.DeleteFunc(slices.Clone(after), isRange)) {
		same = 0
	}
	for _, text := range after {
		var r Range
		if !isRange(text) {
			continue
		}
		if _, err := fmt.Sscan(text, &r.Offset, &r.End); err != nil {
			return nil, fmt.Errorf("changed range %q: %w", text, err)
		}
		if r.End >= same {
			same = min(same, r.Offset)
		} else {
			list = append(list, r)
		}
	}
	if same < newSize {
		list = append(list, Range{same, newSize})
	}
	return list, cmp.Or(oldErr, newErr)
}
