package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// The table of snapshots and the holds keep a clone's data from being trimmed. What they lack is
// derived again from the origins in the clones' inodes.

// hold is that of a clone on a snapshot.
type hold struct {
	snap  wire.SnapID
	clone wire.Ino
}

// snapshotGaps is what the table and the holds lack.
type snapshotGaps struct {
	rows       map[wire.SnapID]wire.Ino // that clones need, with their roots
	holds      map[hold]*wire.Keep      // nil for a clone that exists; else the snapshots that have it
	paths      map[wire.Ino]string      // of those clones
	highest    wire.SnapID              // if it is beyond the table's last id
	unreadable []string                 // keys of the table
}

func (g *snapshotGaps) tableDamaged() bool {
	return len(g.rows) > 0 || g.highest > 0 || len(g.unreadable) > 0
}

// lacksHold also counts one that cannot be read.
func (l *live) lacksHold(ctx context.Context, h hold) (bool, error) {
	object, key := mds.HoldPlace(h.snap, h.clone)
	pairs, err := metaPool{l.Objects, l.p.MetaPool}.get(ctx, object, key)
	if errors.Is(err, syscall.EIO) {
		return true, nil
	}
	return len(pairs) == 0, err
}

// lacksAny reports whether a clone lacks a hold or a row.
func (l *live) lacksAny(ctx context.Context, clone wire.Ino, origins []wire.Origin) (bool, error) {
	for _, o := range providing(origins) {
		if lacks, err := l.lacksHold(ctx, hold{o.Snap, clone}); lacks || err != nil || l.table.Get(o.Snap) == nil {
			return true, err
		}
	}
	return false, nil
}

// providing leaves out the origins that a truncation or a move to another pool has emptied.
func providing(origins []wire.Origin) []wire.Origin {
	return slices.DeleteFunc(slices.Clone(origins), func(o wire.Origin) bool { return o.Size == 0 })
}

// findGaps reads all directories and snapshots. l must have listed the pools.
func (l *live) findGaps(ctx context.Context, prog Progress) (*snapshotGaps, error) {
	var mu sync.Mutex
	roots, highest := map[wire.SnapID]wire.Ino{}, l.highest
	inv, err := l.takeInventory(ctx, prog, func(ctx context.Context, _ *inventory, at place, rec *mds.DentryRecord, _ bool) (bool, error) {
		if rec.Inode == nil || len(rec.Inode.Snaps) == 0 {
			return false, nil
		}
		origins, marks, err := mds.SnapshotsOf(rec.Inode)
		mu.Lock()
		for id, root := range marks {
			roots[id], highest = cmp.Or(root, roots[id]), max(highest, id)
		}
		mu.Unlock()
		// The hold of an empty clone may be on its way, and that of a stray may be released.
		if err != nil || rec.Inode.Size == 0 || at.dir.IsStrayDir() {
			return false, err
		}
		return l.lacksAny(ctx, rec.Ino, origins)
	})
	if err != nil {
		return nil, err
	}
	g := &snapshotGaps{rows: map[wire.SnapID]wire.Ino{}, holds: map[hold]*wire.Keep{}, paths: map[wire.Ino]string{}}
	if err := l.addClonesOfSnapshots(ctx, prog, g); err != nil {
		return nil, err
	}
	for at, rec := range inv.records {
		origins, _, err := mds.SnapshotsOf(rec.Inode)
		if err != nil {
			return nil, err
		}
		for _, o := range providing(origins) {
			g.holds[hold{o.Snap, rec.Ino}] = nil
		}
		g.paths[rec.Ino] = inv.pathsOf(ctx, at, rec)[0].path
	}
	return g, l.confirmGaps(ctx, g, roots, highest)
}

func (l *live) addClonesOfSnapshots(ctx context.Context, prog Progress, g *snapshotGaps) error {
	var mu sync.Mutex
	var failure error
	match := func(st *wire.InodeStat) bool {
		lacks, err := l.lacksAny(ctx, st.Ino, st.Origins)
		mu.Lock()
		defer mu.Unlock()
		failure = cmp.Or(failure, err)
		return lacks && st.Attr.Size > 0
	}
	err := l.eachSnapshotFile(ctx, prog, match, func(f snapFile) {
		if f.stat == nil {
			return
		}
		g.paths[f.stat.Ino] = f.path
		for _, o := range providing(f.stat.Origins) {
			h := hold{o.Snap, f.stat.Ino}
			g.holds[h] = keepAlso(g.holds[h], f.row)
		}
	})
	return cmp.Or(err, failure)
}

// keepAlso adds a snapshot to a Keep, which may be nil.
func keepAlso(k *wire.Keep, row *wire.Snapshot) *wire.Keep {
	if k == nil {
		return &wire.Keep{ID: row.ID, Roots: []wire.Ino{row.Root}}
	}
	next := &wire.Keep{ID: max(k.ID, row.ID), Roots: k.Roots}
	if len(k.Roots) > 0 && !slices.Contains(k.Roots, row.Root) {
		next.Roots = append(slices.Clip(k.Roots), row.Root)
	}
	if len(next.Roots) > wire.MaxKeepRoots {
		next.Roots = nil // any
	}
	return next
}

// confirmGaps looks at the table and the holds again, since running ranks have added to both.
func (l *live) confirmGaps(ctx context.Context, g *snapshotGaps, roots map[wire.SnapID]wire.Ino, highest wire.SnapID) error {
	now, err := l.readTable(ctx)
	if err != nil {
		return err
	}
	for h, keep := range g.holds {
		if keep != nil && now.Newest(keep.ID) != keep.ID { // that snapshot has been deleted meanwhile
			delete(g.holds, h)
			continue
		}
		if now.Get(h.snap) == nil {
			// The root of the file system covers all that the true one does, except in other ranks.
			g.rows[h.snap], highest = cmp.Or(roots[h.snap], wire.RootIno), max(highest, h.snap)
		}
		lacks, err := l.lacksHold(ctx, h)
		if err != nil {
			return err
		}
		if !lacks {
			delete(g.holds, h)
		}
	}
	g.unreadable = now.Unreadable()
	if highest > now.Last() {
		g.highest = highest
	}
	return nil
}

// findings is empty if g is nil.
func (g *snapshotGaps) findings() (found []fsck.Finding) {
	if g == nil {
		return nil
	}
	if g.tableDamaged() {
		what := fmt.Sprintf("%d keys are unreadable, and it lacks %d snapshots that clones read from", len(g.unreadable), len(g.rows))
		if g.highest > 0 {
			what += fmt.Sprintf("; it does not know snapshot %d, which objects name", g.highest)
		}
		found = append(found, fsck.OfObject(fsck.SnapshotTable, mds.SnapshotTable, what))
	}
	for _, h := range g.sortedHolds() {
		f := fsck.OfObject(fsck.HoldMissing, fmt.Sprintf("%v on snapshot %d", h.clone, h.snap), "the clone has no hold")
		f.Path = g.paths[h.clone]
		found = append(found, f)
	}
	return found
}

func (g *snapshotGaps) sortedHolds() []hold {
	return slices.SortedFunc(maps.Keys(g.holds), func(a, b hold) int {
		return cmp.Or(cmp.Compare(a.snap, b.snap), cmp.Compare(a.clone, b.clone))
	})
}

// closeGaps stores the holds first: a rank would trim a deleted snapshot that has none. g may be nil.
func (l *live) closeGaps(ctx context.Context, g *snapshotGaps) (err error) {
	if g == nil {
		return nil
	}
	err = each(ctx, g.sortedHolds(), func(ctx context.Context, h hold) error {
		object, key := mds.HoldPlace(h.snap, h.clone)
		value := []byte{}
		if keep := g.holds[h]; keep != nil {
			value = mds.EncodeRecord(keep)
		}
		set := wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: key, Val: value}}}
		return l.change(ctx, mds.ObjectOp{Obj: wire.ObjectID{Pool: l.p.MetaPool, Name: object}, Ops: []wire.ObjOp{set}})
	})
	if err != nil || !g.tableDamaged() {
		return err
	}
	var rows []wire.Snapshot
	for _, id := range slices.Sorted(maps.Keys(g.rows)) {
		rows = append(rows, wire.Snapshot{ID: id, Root: g.rows[id], Name: fmt.Sprint("lost-", id), State: wire.SnapDeleted, Created: l.p.Now})
	}
	table := wire.ObjectID{Pool: l.p.MetaPool, Name: mds.SnapshotTable}
	if err := l.change(ctx, mds.ObjectOp{Obj: table, Ops: l.table.Rebuild(rows, g.highest)}); err != nil {
		return err
	}
	l.table, err = l.readTable(ctx)
	return err
}
