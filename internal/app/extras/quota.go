package extras

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/wire"
)

// Quota is all limits that were set on a directory.
type Quota struct {
	Bytes, Files uint64
	Soft         wire.QuotaAmount  // each needs the limit above
	GraceSec     uint64            // 0: its tree is not counted by owner
	Owners       []wire.OwnerQuota // in their order, without usage
}

// Skip selects the parts of a quota that are neither read nor set, by the names of their xattrs.
type Skip func(xattr string) bool

// SkipNothing selects none.
func SkipNothing(string) bool { return false }

// IsZero reports whether the directory has no quota of any kind.
func (q Quota) IsZero() bool { return q.Equal(Quota{}) }

// Equal compares all limits.
func (q Quota) Equal(other Quota) bool {
	return q.Bytes == other.Bytes && q.Files == other.Files && q.Soft == other.Soft &&
		q.GraceSec == other.GraceSec && slices.Equal(q.Owners, other.Owners)
}

// Lifted has no limits, but goes on counting.
func (q Quota) Lifted() Quota { return Quota{GraceSec: q.GraceSec} }

// Or fills in the parts that q lacks.
func (q Quota) Or(other Quota) Quota {
	q.Bytes, q.Files = cmp.Or(q.Bytes, other.Bytes), cmp.Or(q.Files, other.Files)
	q.Soft.Bytes, q.Soft.Files = cmp.Or(q.Soft.Bytes, other.Soft.Bytes), cmp.Or(q.Soft.Files, other.Soft.Files)
	q.GraceSec = cmp.Or(q.GraceSec, other.GraceSec)
	if len(q.Owners) == 0 {
		q.Owners = other.Owners
	}
	return q
}

// ReadQuota returns that of a directory, which may be in a snapshot.
func ReadQuota(dir Inode, skip Skip) (q Quota, err error) {
	read := func(name string) (n uint64) {
		if err == nil && !skip(name) {
			n, _, err = number(dir, name)
		}
		return n
	}
	q.Bytes, q.Files = read(wire.QuotaBytesXattr), read(wire.QuotaFilesXattr)
	if q.Bytes != 0 {
		q.Soft.Bytes = read(dirquota.SoftBytesXattr)
	}
	if q.Files != 0 {
		q.Soft.Files = read(dirquota.SoftFilesXattr)
	}
	if !skip(wire.QuotaAccountingXattr) {
		q.GraceSec = read(wire.QuotaGraceXattr)
	}
	if err != nil || q.GraceSec == 0 {
		return q, err
	}
	report, err := OwnerReport(dir)
	if err == nil && report.Partial {
		err = fmt.Errorf("only root may read the limits of users and groups: %w", syscall.EPERM)
	}
	for _, row := range report.Rows {
		if row.Own {
			q.Owners = append(q.Owners, wire.OwnerQuota{Owner: row.Owner, Own: true, Hard: row.Hard, Soft: row.Soft})
		}
	}
	slices.SortFunc(q.Owners, func(a, b wire.OwnerQuota) int { return cmp.Compare(a.Owner, b.Owner) })
	return q, err
}

// OwnerReport joins the pages of the report of the counted tree around a directory. Outside of one, its
// Root is 0.
func OwnerReport(dir Inode) (all wire.OwnerReport, _ error) {
	for after := wire.Everyone; ; {
		value, found, err := dir.GetXattr(wire.QuotaReportXattr + strconv.FormatUint(uint64(after), 10))
		if !found {
			return wire.OwnerReport{}, err
		}
		var page wire.OwnerReport
		if err := wire.Unmarshal([]byte(value), &page); err != nil {
			return all, err
		}
		if after == wire.Everyone {
			all = page
		} else {
			all.Rows = append(all.Rows, page.Rows...)
		}
		if after = page.Next; after == wire.Everyone {
			return all, nil
		}
	}
}

// Replace gives q to a directory that has another quota. It goes on after an error.
func (q Quota) Replace(dir Inode, have Quota) (err error) {
	set := func(name string, want, have uint64) {
		if want != have {
			err = errors.Join(err, dir.SetXattr(name, strconv.FormatUint(want, 10)))
		}
	}
	set(wire.QuotaBytesXattr, q.Bytes, have.Bytes)
	set(wire.QuotaFilesXattr, q.Files, have.Files)
	set(dirquota.SoftBytesXattr, q.Soft.Bytes, have.Soft.Bytes)
	set(dirquota.SoftFilesXattr, q.Soft.Files, have.Soft.Files)
	if q.GraceSec == 0 {
		set(wire.QuotaAccountingXattr, 0, have.GraceSec)
		return err
	}
	set(wire.QuotaGraceXattr, q.GraceSec, have.GraceSec) // which turns accounting on
	return errors.Join(err, StoreOwners(dir, changedOwners(q.Owners, have.Owners)))
}

// changedOwners returns the rows to store. Removals come first, since the number of rows has a limit.
func changedOwners(want, have []wire.OwnerQuota) (rows []wire.OwnerQuota) {
	find := func(list []wire.OwnerQuota, owner wire.Owner) (int, bool) {
		return slices.BinarySearchFunc(list, owner, func(row wire.OwnerQuota, o wire.Owner) int { return cmp.Compare(row.Owner, o) })
	}
	for _, row := range have {
		if _, stays := find(want, row.Owner); !stays {
			rows = append(rows, wire.OwnerQuota{Owner: row.Owner})
		}
	}
	for _, row := range want {
		if i, found := find(have, row.Owner); !found || have[i] != row {
			rows = append(rows, row)
		}
	}
	return rows
}

// StoreOwners replaces the limits of some owners, and turns accounting on.
func StoreOwners(dir Inode, rows []wire.OwnerQuota) error {
	for part := range slices.Chunk(rows, wire.MaxOwnerRows) {
		value, err := wire.Append(nil, &wire.OwnerQuotas{Rows: part})
		if err == nil {
			err = dir.SetXattr(wire.QuotaLimitsXattr, string(value))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
