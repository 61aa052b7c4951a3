package snapview

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/layoutxattr"
	"github.com/capstan-fs/capstan/wire"
)

// setting returns the value of a layout or quota xattr as the live inode showed it, or "".
func setting(n *node, name string) string {
	e := n.entry.Load()
	if field, is := fieldOf(name, wire.FileLayoutXattr); is && !n.isDir() && e.Pool != "" {
		return layoutxattr.Show(e.Stat.FileLayout(), e.Pool, layoutxattr.Set, field)
	}
	if !n.isDir() || e.Pool == "" { // an older rank has read it
		return ""
	}
	if field, is := fieldOf(name, wire.DirLayoutXattr); is {
		return dirLayout(n, field)
	}
	switch s := e.Settings; {
	case s == nil:
	case name == wire.SnapSettingsXattr && s.Digest != 0:
		return fmt.Sprintf("%016x", s.Digest)
	case name == wire.QuotaBytesXattr && !s.Limits.IsZero():
		return fmt.Sprint(s.Limits.Bytes)
	case name == wire.QuotaFilesXattr && !s.Limits.IsZero():
		return fmt.Sprint(s.Limits.Files)
	case name == dirquota.SoftBytesXattr && !s.SoftLimits.IsZero():
		return fmt.Sprint(s.SoftLimits.Bytes)
	case name == dirquota.SoftFilesXattr && !s.SoftLimits.IsZero():
		return fmt.Sprint(s.SoftLimits.Files)
	case name == wire.QuotaAccountingXattr && s.GraceSec != 0:
		return "1"
	case name == wire.QuotaGraceXattr && s.GraceSec != 0:
		return fmt.Sprint(s.GraceSec)
	}
	return ""
}

func fieldOf(name, xattr string) (field string, is bool) {
	if name == xattr {
		return "", true
	}
	return strings.CutPrefix(name, xattr+".")
}

// dirLayout knows only what a directory inherits within the snapshot.
func dirLayout(n *node, field string) string {
	for at, inheritance := n, layoutxattr.Set; at != nil; at, inheritance = at.up, layoutxattr.Inherited {
		e := at.entry.Load()
		if e.Settings == nil || e.Settings.Layout.ObjectSize == 0 {
			continue
		}
		if e.Settings.Default {
			inheritance = layoutxattr.Default
		}
		if inheritance == layoutxattr.Set || field == layoutxattr.JSON {
			return layoutxattr.Show(e.Settings.Layout, e.Pool, inheritance, field)
		}
		break
	}
	return ""
}

// ownerLimits is a page of the report of a counted tree's root, with the limits and without the usage.
func (v *View) ownerLimits(o *op.Op, n *node, name string) ([]byte, error) {
	after, err := strconv.ParseUint(strings.TrimPrefix(name, wire.QuotaReportXattr), 10, 64)
	s := n.entry.Load().Settings
	if err != nil || s == nil || s.GraceSec == 0 {
		return nil, syscall.ENODATA
	}
	if err := permission.QuotaXattr(o, name); err != nil {
		return nil, err
	}
	rows, err := v.ownersOf(o, n)
	if err != nil {
		return nil, err
	}
	first, _ := slices.BinarySearchFunc(rows, wire.Owner(after)+1, func(row wire.OwnerQuota, o wire.Owner) int {
		return cmp.Compare(row.Owner, o)
	})
	page := wire.OwnerReport{Root: n.stat().Ino, GraceSec: s.GraceSec, Rows: rows[first:]}
	if len(page.Rows) > wire.MaxOwnerRows {
		page.Rows = page.Rows[:wire.MaxOwnerRows]
		page.Next = page.Rows[wire.MaxOwnerRows-1].Owner
	}
	return wire.Append(nil, &page)
}

func (v *View) ownersOf(o *op.Op, n *node) ([]wire.OwnerQuota, error) {
	if rows := n.owners.Load(); rows != nil {
		return *rows, nil
	}
	request := wire.SnapRequest{Part: wire.SnapRoot, Owners: true}
	holders := []*dirfrag{{ino: n.stat().Ino, ticket: n.stat().Ticket}}
	if n.up != nil {
		parent, err := v.dirOf(o, n.up)
		if err != nil {
			return nil, err
		}
		request.Part, request.Name = wire.SnapNamed, n.name
		holders = parent.holders(wire.NameCookie(n.name))
	}
	var settings *wire.SnapSettings
	err := v.readAll(o, n.snap, holders, request, func(_ *dirfrag, m *wire.SnapReply) error {
		if len(m.Entries) > 0 {
			settings = m.Entries[0].Settings
		}
		return nil
	})
	if err != nil || settings == nil {
		return nil, cmp.Or(err, error(syscall.EOPNOTSUPP)) // an older rank has answered
	}
	n.owners.Store(&settings.Owners)
	return settings.Owners, nil
}
