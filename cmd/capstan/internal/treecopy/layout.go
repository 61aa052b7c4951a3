package treecopy

import (
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/layoutxattr"
	"github.com/capstan-fs/capstan/wire"
)

// hasVirtualXattrs reports whether a directory is on Capstan or CephFS, which have quotas and layouts.
func hasVirtualXattrs(n *node) bool {
	_, found, _ := n.GetXattr("ceph.dir.entries") // other file systems refuse the name in various ways
	return found
}

// findVirtualXattrs asks only at the root and at mount points.
func (r *run) findVirtualXattrs(d *dir) {
	if p := d.parent; p != nil && p.src.Dev == d.src.Dev && p.dst.Dev == d.dst.Dev {
		d.virtual = p.virtual
	} else {
		d.virtual = hasVirtualXattrs(d.src) && hasVirtualXattrs(d.dst)
	}
	if d.virtual && r.hidesSettings(d.src) {
		d.virtual = false
		r.settingsHidden.Store(!SkipsSettings(r.SkipXattrs))
	}
}

// ErrSettingsLeftOut ends a command whose totals have SettingsHidden. All else is copied.
var ErrSettingsLeftOut = fmt.Errorf("%w; to do without them, add --skip-xattr 'ceph.*.layout,ceph.quota.*'",
	extras.ErrNotShown)

// SkipsSettings reports whether the patterns leave out all layouts and quotas.
func SkipsSettings(patterns []string) bool {
	for _, xattr := range settingXattrs {
		if !matchesAny(patterns, xattr) {
			return false
		}
	}
	return true
}

// hidesSettings reports whether a directory is in a snapshot that an older mount or rank serves.
func (r *run) hidesSettings(src *node) bool {
	if !r.roots.inSnapshot {
		return false
	}
	_, origin, err := extras.EffectiveLayout(src)
	return err == nil && origin == ""
}

// dirLayout is the layout that new files get in a directory of the source. Only layouts that someone
// chose are copied. Files with their cluster's default get that of the destination, whose pools may
// have other names.
type dirLayout struct {
	value  string
	copied bool   // the destination's directory passes on the same
	pool   string // that the destination's directory passes on
	sentTo string // the pool that someone had chosen for the destination's root, if any
}

func poolOf(layout string) string {
	_, pool, _ := strings.Cut(layout, "pool=")
	return pool
}

func stripingOf(layout string) string {
	striping, _, _ := strings.Cut(layout, "pool=")
	return striping
}

// inOtherPool reports whether a copy with this layout lies elsewhere than its destination suggests.
func (l dirLayout) inOtherPool(layout string) bool {
	pool := poolOf(layout)
	return layout != "" && (pool != l.pool || l.sentTo != "" && pool != l.sentTo)
}

func (l *dirLayout) set(value string, copied bool) {
	l.value, l.copied = value, copied
	if copied {
		l.pool = poolOf(value)
	}
}

// ownLayout is what a directory of the destination must have itself.
type ownLayout struct {
	value string
	none  bool // without a value: it must have none, and not just any
}

// findDirLayout sets d.layout.
func (r *run) findDirLayout(d *dir) (ownLayout, error) {
	if d.parent == nil || !d.parent.virtual {
		return r.findTopLayout(d)
	}
	d.layout = d.parent.layout
	skipped := r.skips(wire.DirLayoutXattr)
	if skipped && r.skips(wire.FileLayoutXattr) {
		return ownLayout{}, nil
	}
	own, found, err := d.src.GetXattr(wire.DirLayoutXattr)
	if found {
		d.layout.set(own, !skipped)
	}
	if skipped || err != nil {
		return ownLayout{}, inSource(err)
	}
	return ownLayout{own, r.Delete}, nil
}

// findTopLayout lets the root of the destination keep a layout of its own, unless that came from the base.
// If both roots only inherit theirs, that of the destination applies.
func (r *run) findTopLayout(d *dir) (ownLayout, error) {
	value, origin, srcErr := extras.EffectiveLayout(d.src)
	theirs, theirOrigin, dstErr := extras.EffectiveLayout(d.dst)
	if err := errors.Join(inSource(srcErr), inDestination(dstErr)); err != nil {
		return ownLayout{}, err
	}
	free := theirOrigin != layoutxattr.Set || theirs == value
	if r.Update != nil && d.parent == nil && !free {
		base, baseOrigin, err := extras.EffectiveLayout(r.Update.Base)
		if err != nil {
			return ownLayout{}, inSource(err)
		}
		free = baseOrigin == layoutxattr.Set && base == theirs
	}
	chosen := origin == layoutxattr.Set || origin == layoutxattr.Inherited
	bothInherit := origin == layoutxattr.Inherited && theirOrigin == layoutxattr.Inherited
	free = free && (!bothInherit || theirs == value) && !r.skips(wire.DirLayoutXattr) && !d.partial
	d.layout = dirLayout{pool: poolOf(theirs)}
	if theirOrigin == layoutxattr.Set || theirOrigin == layoutxattr.Inherited {
		d.layout.sentTo = d.layout.pool
	}
	d.layout.set(value, chosen && free)
	switch {
	case !free, r.Update != nil && origin == layoutxattr.Inherited && theirs == value:
		return ownLayout{}, nil
	case chosen:
		return ownLayout{value: value}, nil
	}
	return ownLayout{none: r.Update != nil && theirOrigin == layoutxattr.Set}, nil
}

// differs compares the layout of d.dst.
func (want ownLayout) differs(d *dir) (bool, error) {
	if d.fresh || want == (ownLayout{}) {
		return want.value != "", nil
	}
	have, _, err := d.dst.GetXattr(wire.DirLayoutXattr)
	return err == nil && have != want.value, inDestination(err)
}

func (c *copier) copyDirLayout(d *dir, want ownLayout) error {
	switch differs, err := want.differs(d); {
	case !differs:
		return err
	case want.value == "":
		c.removedLayouts.Add(1)
		return inDestination(d.dst.RemoveXattr(wire.DirLayoutXattr))
	}
	return inDestination(d.dst.SetXattr(wire.DirLayoutXattr, want.value))
}

// fileLayout returns the layout that the copy of src must have, or "" if any will do.
func (r *run) fileLayout(d *dir, src *node) (string, error) {
	if !d.virtual || src.Kind() != unix.S_IFREG || r.skips(wire.FileLayoutXattr) {
		return "", nil
	}
	value, _, err := src.GetXattr(wire.FileLayoutXattr)
	if value == d.layout.value && !d.layout.copied {
		return "", inSource(err)
	}
	return value, inSource(err)
}
