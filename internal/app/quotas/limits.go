package quotas

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os/user"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

// The kinds of owners, as flags and exported files name them.
const (
	User        = "user"
	Group       = "group"
	DefaultUser = "default-user"
)

// LimitNames names the parts of Limits in the same way.
var LimitNames = Limits{"bytes", "files", "soft-bytes", "soft-files"}

// Limits are limits as they are typed. An empty one stays as it is.
type Limits [4]string

func fields(q *wire.OwnerQuota) [4]*uint64 {
	return [...]*uint64{&q.Hard.Bytes, &q.Hard.Files, &q.Soft.Bytes, &q.Soft.Files}
}

func (l Limits) applyTo(q *wire.OwnerQuota) (err error) {
	to := fields(q)
	for i, parse := range [...]func(string) (uint64, error){units.Bytes, units.Count, units.Bytes, units.Count} {
		if l[i] != "" {
			*to[i], err = parse(l[i])
		}
		switch {
		case err != nil:
			return fmt.Errorf("%s: %w", LimitNames[i], err)
		case *to[i] > math.MaxInt64:
			return fmt.Errorf("%s must be below 2^63", LimitNames[i])
		case i >= 2 && *to[i-2] != 0 && *to[i] > *to[i-2]:
			return fmt.Errorf("%s (%d) is above the hard limit (%d)", LimitNames[i], *to[i], *to[i-2])
		}
	}
	q.Own = true
	return nil
}

// ParseOwner takes a kind of owner, and a name or number.
func ParseOwner(kind, name string) (wire.Owner, error) {
	id, notNumber := strconv.ParseUint(name, 10, 32)
	switch {
	case kind == DefaultUser && name == "":
		return wire.DefaultUser, nil
	case kind != User && kind != Group:
		return 0, fmt.Errorf("%.40q %.40q: give user NAME, group NAME, or default-user without a name", kind, name)
	case notNumber == nil && kind == User:
		return wire.UserOwner(uint32(id)), nil
	case notNumber == nil:
		return wire.GroupOwner(uint32(id)), nil
	case kind == User:
		u, err := user.Lookup(name)
		if err != nil {
			return 0, fmt.Errorf("%w: give a number instead", err)
		}
		return ParseOwner(kind, u.Uid)
	}
	g, err := user.LookupGroup(name)
	if err != nil {
		return 0, fmt.Errorf("%w: give a number instead", err)
	}
	return ParseOwner(kind, g.Gid)
}

// SetXattr sets one of the quota xattrs of a directory.
func SetXattr(dir, name, value string) error {
	return explain(dir, unix.Setxattr(dir+"/", name, []byte(value), 0))
}

// SetDirectory changes the directory's own quota.
func SetDirectory(dir string, l Limits) error {
	if l[2]+l[3] != "" {
		return errors.New("only users and groups have soft limits: add --user, --group or --default-user")
	}
	err := l.applyTo(&wire.OwnerQuota{})
	for i, name := range []string{wire.QuotaBytesXattr, wire.QuotaFilesXattr} {
		if err == nil && l[i] != "" {
			err = SetXattr(dir, name, l[i])
		}
	}
	return err
}

// ErrNoAccounting says that a directory is not the root of a counted tree.
var ErrNoAccounting = errors.New("accounting was not turned on for this directory")

// Stored returns the limits that were set on dir itself.
func Stored(dir string) ([]wire.OwnerQuota, error) {
	if _, err := getxattr(dir+"/", wire.QuotaAccountingXattr); errors.Is(err, unix.ENODATA) {
		return nil, explain(dir, ErrNoAccounting)
	} else if err != nil {
		return nil, err
	}
	all, err := extras.OwnerReport(byPath(dir))
	if all.Partial {
		return nil, explain(dir, unix.EPERM)
	}
	rows := slices.DeleteFunc(all.Rows, func(q wire.OwnerQuota) bool { return !q.Own })
	slices.SortFunc(rows, func(a, b wire.OwnerQuota) int {
		return cmp.Or(cmp.Compare(a.Owner.Kind(), b.Owner.Kind()), cmp.Compare(a.Owner, b.Owner))
	})
	return rows, err
}

// SetOwner changes some limits of one owner.
func SetOwner(dir string, owner wire.Owner, l Limits) error {
	rows, err := Stored(dir)
	if err != nil && !errors.Is(err, ErrNoAccounting) {
		return err
	}
	row := wire.OwnerQuota{Owner: owner}
	if i := slices.IndexFunc(rows, func(q wire.OwnerQuota) bool { return q.Owner == owner }); i >= 0 {
		row = rows[i]
	}
	if err := l.applyTo(&row); err != nil {
		return err
	}
	return Store(dir, []wire.OwnerQuota{row})
}

// Store replaces the limits of some owners, and turns accounting on.
func Store(dir string, rows []wire.OwnerQuota) error { return extras.StoreOwners(byPath(dir), rows) }
