package quota

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

func amountOf(u owners.Usage) wire.QuotaAmount {
	return wire.QuotaAmount{Bytes: uint64(max(u.Bytes, 0)), Files: uint64(max(u.Files, 0))}
}

// report lists the owners that have usage or limits. It goes shard by shard, so that a page decodes
// few of them.
func report(dir *cache.Inode, p *policy, query *wire.OwnerQuery) *wire.OwnerReport {
	h := dir.Dir().Stored()
	m := &wire.OwnerReport{Root: dir.Ino(), Inodes: h.Inodes() + 1, Counted: amountOf(h.Owners.Get(owners.Everyone)).Files,
		TooMany: h.OwnerMode == owners.TooMany, Partial: len(query.Only) > 0, GraceSec: p.GraceSec}
	only := slices.Sorted(slices.Values(query.Only))
	for i := shardOf(query.After); i < shards; i++ {
		used := candidates(h.Owners, p, i, only)
		for _, o := range slices.Sorted(maps.Keys(used)) {
			if i == shardOf(query.After) && o <= query.After {
				continue
			}
			if len(m.Rows) == wire.MaxOwnerRows {
				m.Next = m.Rows[len(m.Rows)-1].Owner
				return m
			}
			row := p.get(o)
			row.Used = amountOf(used[o])
			m.Rows = append(m.Rows, row)
		}
	}
	return m
}

// candidates returns the usage of a shard's owners: all of them, or those in a list that is not empty.
func candidates(table owners.Table, p *policy, shard int, only []wire.Owner) map[wire.Owner]owners.Usage {
	used := map[wire.Owner]owners.Usage{}
	for _, o := range only {
		if shardOf(o) == shard {
			used[o] = owners.Usage{}
		}
	}
	if len(only) == 0 {
		for _, row := range p.shard(shard) {
			used[row.Owner] = owners.Usage{}
		}
	} else if len(used) == 0 {
		return nil
	}
	for key, u := range table.All {
		if o := wire.Owner(key); shardOf(o) == shard {
			if _, listed := used[o]; listed || len(only) == 0 {
				used[o] = u
			}
		}
	}
	return used
}

// Summary returns the value of wire.QuotaDirXattr.
func Summary(dir *cache.Inode, path string) string {
	s := dirquota.Summary{Used: usage(dir), Hard: dir.Rec.Limits(), Path: path, GraceSec: policyOf(&dir.Rec).GraceSec}
	s.Soft, s.OverSince = dir.Rec.SoftLimits()
	return s.String()
}

// Largest returns the n users with the most bytes in a counted tree, as of the last propagation.
func (s *Service) Largest(dir *cache.Inode, n int) (list []wire.OwnerQuota) {
	for key, u := range dir.Dir().Stored().Owners.All {
		row := wire.OwnerQuota{Owner: wire.Owner(key), Used: amountOf(u)}
		if row.Owner.Kind() == wire.OwnerUser && (len(list) < n || row.Used.Bytes > list[n-1].Used.Bytes) {
			at, _ := slices.BinarySearchFunc(list, row, func(a, b wire.OwnerQuota) int { return cmp.Compare(b.Used.Bytes, a.Used.Bytes) })
			list = slices.Insert(list[:min(len(list), n-1)], at, row)
		}
	}
	p := policyOf(&dir.Rec)
	for i := range list {
		list[i].Hard = p.get(list[i].Owner).Hard
	}
	s.check(dir, p.err)
	return list
}
