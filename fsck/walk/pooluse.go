package walk

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// maxPoolUsers limits the live inodes that a PoolUse lists, and those of snapshots.
const maxPoolUsers = 10_000

// PoolUse is what still needs a data pool.
type PoolUse struct {
	Paths   []string `json:"paths"` // whose layouts name it; for an inode without a path, the reason
	More    bool     `json:"more"`  // the list was cut
	Objects uint64   `json:"objects"`
}

// None reports whether nothing does.
func (u PoolUse) None() bool { return len(u.Paths) == 0 && !u.More && u.Objects == 0 }

var errUnreadableUsers = errors.New("some directories are damaged, and their files may use the pool: see `capstan damage ls`")

// FindPoolUse reads all directories and all snapshots.
func FindPoolUse(ctx context.Context, o SnapshotObjects, p fsck.Params, pool uint32, prog Progress) (use PoolUse, _ error) {
	l, err := withSnapshots(ctx, o, p)
	if err != nil {
		return use, err
	}
	var live, past, objects atomic.Uint64
	inv, err := l.takeInventory(ctx, prog, func(_ context.Context, _ *inventory, _ place, rec *mds.DentryRecord, stored bool) (bool, error) {
		if rec.Kind != mds.DentryHome {
			return false, nil
		}
		layout := mds.LayoutOf(rec.Inode)
		// The journals are bounded, and most of their records are outdated.
		return layout.ObjectSize != 0 && layout.Pool == pool && (!stored || live.Add(1) <= maxPoolUsers), nil
	})
	if err != nil {
		return use, err
	}
	use.Paths = []string{}
	for _, at := range inv.places() {
		for _, name := range inv.pathsOf(ctx, at, inv.records[at]) {
			use.Paths = append(use.Paths, cmp.Or(name.path, name.note))
		}
	}
	damaged := len(inv.hurt) > 0
	// This misses the files that have only moved there since an earlier snapshot. Their objects are counted.
	inPool := func(st *wire.InodeStat) bool { return st.FileLayout().Pool == pool && past.Add(1) <= maxPoolUsers }
	err = l.eachSnapshotFile(ctx, prog, inPool, func(f snapFile) {
		damaged = damaged || f.stat == nil
		use.Paths = append(use.Paths, f.path)
	})
	if err != nil || damaged {
		return use, cmp.Or(err, errUnreadableUsers)
	}
	err = o.List(ctx, pool, func(some []wire.PGObject, _, _ int) { objects.Add(uint64(len(some))) })
	slices.Sort(use.Paths)
	use.More = max(live.Load(), past.Load()) > maxPoolUsers
	use.Objects = objects.Load()
	return use, err
}
