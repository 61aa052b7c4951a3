package quotas

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"os"

	"strconv"

	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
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

// SetXattr sets one of the quota xattrs of a directory. For root it follows no symbolic link that a user controls.
func SetXattr(dir, name, value string) error {
	n, err := nofollow.OpenTyped(dir)
	if err != nil {
		return explain(dir, err)
	}
	defer n.Close()
	return explain(dir, unix.Setxattr(n.ProcPath(), name, []byte(value), 0))
}

// directoryXattrs are in the order of Limits.
var directoryXattrs = Limits{wire.QuotaBytesXattr, wire.QuotaFilesXattr, dirquota.SoftBytesXattr, dirquota.SoftFilesXattr}

// SetDirectory changes the directory's own quota.
func SetDirectory(dir string, l Limits) error {
	q, err := OfDirectory(dir)
	if err != nil {
		return err
	}
	if err := l.applyTo(&q); err != nil {
		return err
	}
	for i, limit := range fields(&q) {
		if isSoft := i >= 2; isSoft && l[i] != "" && *limit != 0 && *fields(&q)[i-2] == 0 {
			return fmt.Errorf("--%s of a directory needs a hard limit: add --%s", LimitNames[i], LimitNames[i-2])
		}
	}
	for i, name := range directoryXattrs {
		if l[i] == "" {
			continue
		}
		if err := SetXattr(dir, name, l[i]); err != nil {
			return err
		}
	}
	return nil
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

// maxOwners is for how many users and groups a rank stores limits in one directory.
const maxOwners = 1 << 16

// Present has the limits that were set on a directory, by owner.
type Present map[wire.Owner]wire.OwnerQuota

// Applying returns an owner's limits, which for a user may be those of the default user.
func (p Present) Applying(owner wire.Owner) wire.OwnerQuota {
	row := p[owner]
	if !row.Own && owner.Kind() == wire.OwnerUser && owner.ID() != 0 {
		row = p[wire.DefaultUser]
		row.Own = false
	}
	return wire.OwnerQuota{Owner: owner, Own: row.Own, Hard: row.Hard, Soft: row.Soft}
}

// Edited returns an owner's limits with some of them changed. A rank replaces all the default's limits by a
// user's own, so the others are copied from there.
func (p Present) Edited(owner wire.Owner, l Limits) (wire.OwnerQuota, error) {
	row := p.Applying(owner)
	if !row.Own { // the default's soft limit must not make a lower hard limit an error
		hard := wire.OwnerQuota{}
		if err := (Limits{l[0], l[1]}).applyTo(&hard); err != nil {
			return row, err
		}
		row.Soft.Bytes = min(row.Soft.Bytes, cmp.Or(hard.Hard.Bytes, row.Soft.Bytes))
		row.Soft.Files = min(row.Soft.Files, cmp.Or(hard.Hard.Files, row.Soft.Files))
	}
	err := l.applyTo(&row)
	return row, err
}

// Tree is a directory whose limits for users and groups are to change.
type Tree struct {
	Dir     string
	Counted bool
	Present Present
}

// OpenTree reads the limits of a directory. It need not be counted yet.
func OpenTree(dir string) (*Tree, error) {
	rows, err := Stored(dir)
	if err != nil && !errors.Is(err, ErrNoAccounting) {
		return nil, err
	}
	t := &Tree{Dir: dir, Counted: err == nil, Present: Present{}}
	for _, row := range rows {
		t.Present[row.Owner] = row
	}
	return t, nil
}

// Store replaces the limits of some owners, and turns accounting on. A rank takes a long list in parts, so
// after a failure it puts back what it has changed.
func (t *Tree) Store(rows []wire.OwnerQuota) error {
	err := extras.StoreOwners(byPath(t.Dir), rows)
	if err != nil && len(rows) > wire.MaxOwnerRows {
		if undoErr := t.undo(rows); undoErr != nil {
			return fmt.Errorf("%w; some limits may have changed, and putting them back failed too: %w", err, undoErr)
		}
	}
	if err != nil {
		return err
	}
	for _, row := range rows {
		t.Present[row.Owner] = row
	}
	t.Counted = t.Counted || len(rows) > 0
	return nil
}

func (t *Tree) undo(rows []wire.OwnerQuota) error {
	if !t.Counted {
		return SetXattr(t.Dir, wire.QuotaAccountingXattr, "0")
	}
	old := make([]wire.OwnerQuota, len(rows))
	for i, row := range rows {
		old[i] = t.Present[row.Owner]
		old[i].Owner = row.Owner
	}
	return extras.StoreOwners(byPath(t.Dir), old)
}

// OuterTree returns the path within the file system of the counted tree around a directory that is not the root
// of one itself, or "".
func OuterTree(dir string) (string, error) {
	around, err := extras.OwnerReport(byPath(dir + "/"))
	if errors.Is(err, unix.ENODATA) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	row, err := readDir(dir+"/", uint64(around.Root))
	if errors.Is(err, os.ErrPermission) {
		return "a directory above", nil
	}
	return row.Path, err
}

// OfDirectory returns the directory's own quota.
func OfDirectory(dir string) (limit wire.OwnerQuota, _ error) {
	for i, name := range directoryXattrs {
		part := fields(&limit)[i]
		text, err := getxattr(dir+"/", name)
		if err == nil {
			*part, err = strconv.ParseUint(string(text), 10, 64)
		}
		if err != nil && !errors.Is(err, unix.ENODATA) {
			return limit, err
		}
	}
	return limit, nil
}

// UsedBelow returns what counts against the limits of a directory.
func UsedBelow(dir string) (used wire.QuotaAmount, _ error) {
	for name, amount := range map[string]*uint64{"ceph.dir.rbytes": &used.Bytes, "ceph.dir.rentries": &used.Files} {
		text, err := getxattr(dir+"/", name)
		if err == nil {
			*amount, err = strconv.ParseUint(string(text), 10, 64)
		}
		if err != nil {
			return wire.QuotaAmount{}, err
		}
	}
	return used, nil
}

// Usage returns the usage and the limits of each owner in a counted tree, as far as it has been counted.
func Usage(dir string) (rows []wire.OwnerQuota, allCounted bool, _ error) {
	all, err := extras.OwnerReport(byPath(dir))
	return all.Rows, all.Counted >= all.Inodes, err
}
