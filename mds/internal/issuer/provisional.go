package issuer

import (
	"maps"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// While a PG is unconfirmed, a probe may read an older disk, and find too small a size. That size is used, but the
// dead writer's range stays in the inode as a provisional one. The probe is repeated once every PG is confirmed.
// To a successor of this rank, as after `pg revive`, the range is that of any dead writer.

// provisional takes the place of a session in such a range.
const provisional = math.MaxUint64 - 1

func isProvisional(g record.Range) bool { return g.Session == provisional }

// HasWriters reports whether a file has a range that is not provisional.
func HasWriters(in *cache.Inode) bool {
	return slices.ContainsFunc(in.Rec.Ranges, func(g record.Range) bool { return !isProvisional(g) })
}

// hasDeadWriters is false for a file whose probe only repeats a provisional one.
func (z *Sizes) hasDeadWriters(in *cache.Inode) bool {
	return slices.ContainsFunc(in.Rec.Ranges, func(g record.Range) bool { return z.orphaned(g) && !isProvisional(g) })
}

// endRanges removes the ranges that a probe has covered. Unless it was certain, a provisional one replaces them.
func (z *Sizes) endRanges(in *cache.Inode, certain bool) {
	var end uint64
	in.Rec.Ranges = slices.DeleteFunc(slices.Clone(in.Rec.Ranges), func(g record.Range) bool {
		if z.orphaned(g) {
			end = max(end, g.Max)
		}
		return z.orphaned(g)
	})
	delete(z.provisional, in.Ino())
	if certain || end == 0 {
		return
	}
	in.Rec.Ranges = append(in.Rec.Ranges, record.Range{Session: provisional, Max: end})
	if z.provisional == nil {
		z.provisional = map[wire.Ino]bool{}
	}
	z.provisional[in.Ino()] = true
}

func (z *Sizes) dataConfirmed() bool {
	_, unconfirmed := z.Env.AwaitedInAnyPool()
	return !unconfirmed
}

// MapChanged repeats the provisional probes if every PG is confirmed. A file that has left the cache gets its probe
// when it is read again.
func (z *Sizes) MapChanged() {
	if len(z.provisional) == 0 || !z.dataConfirmed() {
		return
	}
	z.Env.Do(env.Each(slices.Sorted(maps.Keys(z.provisional)), func(ino wire.Ino) {
		in := z.Cache.Inode(ino)
		if in == nil || in.Purging || !slices.ContainsFunc(in.Rec.Ranges, isProvisional) {
			delete(z.provisional, ino)
		} else if !probing(in) && z.Subtrees.FrozenBy(in) == nil {
			z.probe(in)
			z.Refresh(in)
		}
	}, nil))
}
