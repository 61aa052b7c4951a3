// Package extras is the list of what every copier must keep: copy, restore, mirror and clone.
//
// An inode consists of its type, data, holes, names, owner, mode, access and modification times, ACLs and
// xattrs, which stat and listxattr reveal. No listing shows the rest, so this package reads and sets it:
//
//	layout   of a file or directory; set before any data
//	quota    of a directory, with the limits of users and groups; set after all entries
//	flags    immutable and append-only; set last
//
// Pins, inode numbers, and change and birth times belong to the cluster, and are never copied.
package extras

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/internal/base/layoutxattr"
	"github.com/capstan-fs/capstan/wire"
)

// Inode is reached through a mount or a client. An absent xattr is no error.
type Inode interface {
	GetXattr(name string) (value string, found bool, err error)
	SetXattr(name, value string) error
}

// ErrNotShown says that a snapshot is served by a version that does not show them.
var ErrNotShown = errors.New("quotas, layouts and schedules are left out: that needs mounts and ranks of version 0.4.0")

// Flags returns those of an inode in Capstan.
func Flags(in Inode) (flags uint32, shown bool, _ error) {
	n, shown, err := number(in, wire.InodeFlagsXattr)
	return uint32(n), shown, err
}

func number(in Inode, name string) (n uint64, found bool, _ error) {
	text, found, err := in.GetXattr(name)
	if !found {
		return 0, false, err
	}
	if n, err = strconv.ParseUint(text, 10, 64); err != nil {
		return 0, false, fmt.Errorf("%s: %w", name, err)
	}
	return n, true, nil
}

// EffectiveLayout returns the layout of new files in a directory, and where that comes from: one of the
// constants of package layoutxattr, or "" if the file system does not say.
func EffectiveLayout(dir Inode) (value, origin string, _ error) {
	const name = wire.DirLayoutXattr + "." + layoutxattr.JSON
	text, found, err := dir.GetXattr(name)
	if err != nil {
		return "", "", err
	}
	if !found { // older versions of CephFS
		if value, found, err = dir.GetXattr(wire.DirLayoutXattr); found {
			return value, layoutxattr.Set, nil
		}
		return "", "", err
	}
	var l layoutxattr.Document
	if err := json.Unmarshal([]byte(text), &l); err != nil {
		return "", "", fmt.Errorf("%s: %w", name, err)
	}
	value = fmt.Sprintf("stripe_unit=%d stripe_count=%d object_size=%d pool=%s", l.StripeUnit, l.StripeCount, l.ObjectSize, l.PoolName)
	if l.Namespace != "" {
		value += " pool_namespace=" + l.Namespace
	}
	return value, l.Inheritance, nil
}
