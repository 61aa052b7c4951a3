package treecopy

import (
	"encoding/json"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

const (
	dirLayoutXattr  = "ceph.dir.layout"
	fileLayoutXattr = "ceph.file.layout"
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
}

// dirLayout is the layout that new files get in a directory of the source. Only layouts that someone
// chose are copied. Files with their cluster's default get that of the destination, whose pools may
// have other names.
type dirLayout struct {
	value  string
	copied bool // the destination's directory passes on the same
}

// findDirLayout sets d.layout, and returns the layout that d.dst must have itself, if any. The root of
// the destination keeps one that it has.
func (r *run) findDirLayout(d *dir) (string, error) {
	if d.parent != nil && d.parent.virtual {
		d.layout = d.parent.layout
		if r.skips(dirLayoutXattr) && r.skips(fileLayoutXattr) {
			return "", nil
		}
		own, found, err := d.src.GetXattr(dirLayoutXattr)
		if !found {
			return "", inSource(err)
		}
		d.layout = dirLayout{own, !r.skips(dirLayoutXattr)}
	} else {
		value, origin, err := effectiveLayout(d.src)
		if err != nil {
			return "", inSource(err)
		}
		theirs, theirOrigin, err := effectiveLayout(d.dst)
		if err != nil {
			return "", inDestination(err)
		}
		chosen := origin != "@default" && !r.skips(dirLayoutXattr)
		d.layout = dirLayout{value, chosen && (theirOrigin != "@set" || theirs == value)}
	}
	if !d.layout.copied {
		return "", nil
	}
	return d.layout.value, nil
}

// effectiveLayout also returns where the layout comes from: @default, @inherited or @set.
func effectiveLayout(n *node) (value, origin string, err error) {
	text, found, err := n.GetXattr(dirLayoutXattr + ".json")
	if err != nil {
		return "", "", err
	}
	if !found { // older versions of CephFS
		if value, found, err = n.GetXattr(dirLayoutXattr); found {
			return value, "@set", nil
		}
		return "", "@default", err
	}
	var l struct {
		StripeUnit  uint64 `json:"stripe_unit"`
		StripeCount uint64 `json:"stripe_count"`
		ObjectSize  uint64 `json:"object_size"`
		Pool        string `json:"pool_name"`
		Namespace   string `json:"pool_namespace"`
		Inheritance string `json:"inheritance"`
	}
	if err := json.Unmarshal([]byte(text), &l); err != nil {
		return "", "", nofollow.Wrap(dirLayoutXattr+".json", err)
	}
	value = fmt.Sprintf("stripe_unit=%d stripe_count=%d object_size=%d pool=%s", l.StripeUnit, l.StripeCount, l.ObjectSize, l.Pool)
	if l.Namespace != "" {
		value += " pool_namespace=" + l.Namespace
	}
	return value, l.Inheritance, nil
}

func (c *copier) copyDirLayout(d *dir) error {
	want, err := c.findDirLayout(d)
	if want == "" {
		return err
	}
	if !d.fresh {
		if have, _, err := d.dst.GetXattr(dirLayoutXattr); err != nil || have == want {
			return inDestination(err)
		}
	}
	return inDestination(d.dst.SetXattr(dirLayoutXattr, want))
}

// fileLayout returns the layout that the copy of src must have, or "" if any will do.
func (r *run) fileLayout(d *dir, src *node) (string, error) {
	if !d.virtual || src.Kind() != unix.S_IFREG || r.skips(fileLayoutXattr) {
		return "", nil
	}
	value, _, err := src.GetXattr(fileLayoutXattr)
	if value == d.layout.value && !d.layout.copied {
		return "", inSource(err)
	}
	return value, inSource(err)
}
