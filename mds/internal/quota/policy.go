package quota

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// The limits of users and groups are hidden xattrs of the counted tree's root. They are hashed into
// shards, because a journal entry carries only the xattrs that have changed.
const (
	shards          = 64
	maxLimits       = 1 << 16
	defaultGraceSec = 7 * 24 * 3600
)

// settings is the value of record.AccountingXattr.
type settings struct {
	GraceSec      uint64
	Users, Groups int64 // with limits of their own; the default user is one
}

// policy is a working copy of those xattrs. After one has failed to decode, err is set.
type policy struct {
	settings
	xattrs  []wire.KV
	rows    [shards][]wire.OwnerQuota // by owner
	changed [shards]bool
	err     error
}

func policyOf(dir *record.Inode) *policy {
	p := &policy{settings: settings{GraceSec: defaultGraceSec}, xattrs: dir.Xattrs}
	if val, has := dir.Xattr(record.AccountingXattr); has {
		p.err = wire.Unmarshal(val, &p.settings)
	}
	return p
}

func shardOf(o wire.Owner) int { return int(uint64(o) * 0x9e3779b97f4a7c15 >> 58) }
func shardXattr(i int) string  { return fmt.Sprintf("%s.%02x", record.AccountingXattr, i) }

func (p *policy) shard(i int) []wire.OwnerQuota {
	if p.rows[i] == nil {
		list := wire.OwnerQuotas{Rows: []wire.OwnerQuota{}}
		if val, has := xattr.Get(p.xattrs, shardXattr(i)); has {
			p.err = cmp.Or(p.err, wire.Unmarshal(val, &list))
		}
		p.rows[i] = list.Rows
	}
	return p.rows[i]
}

func (p *policy) find(o wire.Owner) (row wire.OwnerQuota, at int, found bool) {
	rows := p.shard(shardOf(o))
	at, found = slices.BinarySearchFunc(rows, o, func(r wire.OwnerQuota, o wire.Owner) int { return cmp.Compare(r.Owner, o) })
	if found {
		return rows[at], at, true
	}
	return wire.OwnerQuota{Owner: o}, at, false
}

// get returns the limits that apply to an owner.
func (p *policy) get(o wire.Owner) wire.OwnerQuota {
	row, _, _ := p.find(o)
	if !row.Own && o.Kind() == wire.OwnerUser && o.ID() != 0 {
		fallback, _, _ := p.find(wire.DefaultUser)
		row.Hard, row.Soft = fallback.Hard, fallback.Soft
	}
	return row
}

// put stores a row. One without limits of its own is kept only while a grace period runs.
func (p *policy) put(row wire.OwnerQuota) {
	old, at, found := p.find(row.Owner)
	i, count := shardOf(row.Owner), &p.Users
	if row.Owner.Kind() == wire.OwnerGroup {
		count = &p.Groups
	}
	p.changed[i] = true
	if found {
		p.rows[i] = slices.Delete(p.rows[i], at, at+1)
	}
	if old.Own {
		*count--
	}
	row.Used = (wire.QuotaAmount{})
	if row.Own {
		*count++
	} else {
		row = wire.OwnerQuota{Owner: row.Owner, OverSince: row.OverSince}
	}
	if row.Own || !row.OverSince.IsZero() {
		p.rows[i] = slices.Insert(p.rows[i], at, row)
	}
}

// setLimits applies a value of wire.QuotaLimitsXattr. A new soft limit gets a new grace period.
func (p *policy) setLimits(value []byte) errno.Code {
	var list wire.OwnerQuotas
	if wire.Unmarshal(value, &list) != nil || len(list.Rows) > wire.MaxOwnerRows {
		return errno.EINVAL
	}
	for _, row := range list.Rows {
		if !row.Owner.IsUserOrGroup() && row.Owner != wire.DefaultUser ||
			max(row.Hard.Bytes, row.Hard.Files, row.Soft.Bytes, row.Soft.Files) > math.MaxInt64 {
			return errno.EINVAL
		}
		old := p.get(row.Owner)
		row.OverSince = old.OverSince
		if row.Soft != old.Soft {
			row.OverSince = wire.QuotaAmount{}
		}
		p.put(row)
	}
	if p.Users+p.Groups > maxLimits {
		return errno.ENOSPC
	}
	return errno.OK
}

// store writes the changes to the inode, unless something has failed.
func (p *policy) store(dir *record.Inode) error {
	for i, changed := range p.changed {
		if changed {
			val, err := wire.Append(nil, &wire.OwnerQuotas{Rows: p.rows[i]})
			p.xattrs, p.err = xattr.Set(p.xattrs, shardXattr(i), val), cmp.Or(p.err, err)
		}
	}
	val, err := wire.Append(nil, &p.settings)
	if p.err = cmp.Or(p.err, err); p.err == nil {
		dir.Xattrs = xattr.Set(p.xattrs, record.AccountingXattr, val)
	}
	return p.err
}

// StoredLimits returns the grace period of a counted tree and, on request, the limits that were set in it.
func StoredLimits(dir *record.Inode, withRows bool) (graceSec uint64, rows []wire.OwnerQuota, _ error) {
	p := policyOf(dir)
	for i := 0; i < shards && withRows; i++ {
		rows = append(rows, p.shard(i)...)
	}
	rows = slices.DeleteFunc(rows, func(row wire.OwnerQuota) bool { return !row.Own })
	slices.SortFunc(rows, func(a, b wire.OwnerQuota) int { return cmp.Compare(a.Owner, b.Owner) })
	return p.GraceSec, rows, p.err
}
