package walk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// SnapshotObjects is an Objects that can read snapshots, and keep them when it writes. A file system with
// snapshots needs one.
type SnapshotObjects interface {
	Objects
	DoOp(ctx context.Context, op mds.ObjectOp) (uint32, []wire.ObjResult, error)
}

// live shows the checks of the live tree only its own objects, and makes their repairs keep snapshots.
type live struct {
	Objects
	full   SnapshotObjects // nil if Objects is none
	p      fsck.Params
	table  *mds.Snapshots    // as of the beginning
	losses losses            // all of the OSDMap, in a repair
	names  *namespace        // for the paths of snapshots; nil until one is needed
	state  *checkstate.State // of a check that can be resumed; nil in every repair

	mu      sync.Mutex
	lacking map[wire.SnapID]int // how many more layers were named by objects than were listed
	failure error               // of a read of a snapshot
	lost    lostShards
	highest wire.SnapID // that a listed object names
}

func withSnapshots(ctx context.Context, o Objects, p fsck.Params) (l *live, err error) {
	l = &live{Objects: o, p: p, lacking: map[wire.SnapID]int{}}
	l.full, _ = o.(SnapshotObjects)
	if l.table, err = l.readTable(ctx); err == nil && l.full == nil && len(l.table.Rows()) > 0 {
		err = errors.New("the file system has snapshots, and this object store is no walk.SnapshotObjects")
	}
	if err != nil {
		return nil, fmt.Errorf("fsck: %w", err)
	}
	return l, nil
}

func (l *live) readTable(ctx context.Context) (*mds.Snapshots, error) {
	ranks := 1
	for _, other := range l.p.Others {
		ranks = max(ranks, int(other.Rank)+1)
	}
	table, err := mds.ReadSnapshots(func(op mds.ObjectOp) (uint32, []wire.ObjResult) {
		e, res, err := l.doOp(ctx, op)
		if err != nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.failure, e = err, uint32(syscall.EIO)
		}
		return e, res
	}, l.p.MetaPool, ranks)
	return table, cmp.Or(l.failure, err)
}

func (l *live) doOp(ctx context.Context, op mds.ObjectOp) (uint32, []wire.ObjResult, error) {
	if op.Keep == nil && op.Snap == 0 {
		return l.Objects.Do(ctx, op.Obj, op.Ops)
	}
	return l.full.DoOp(ctx, op)
}

func (l *live) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	op := mds.ObjectOp{Obj: obj, Ops: ops}
	if id := l.table.Newest(math.MaxUint64); id != 0 && (obj.Pool != l.p.MetaPool || strings.HasSuffix(obj.Name, ".dir")) {
		op.Keep = &wire.Keep{ID: id}
	}
	return l.doOp(ctx, op)
}

// headOf takes an unreadable record for none. The OSDs then fail each read of the object.
func headOf(o wire.PGObject) layers.Head {
	if o.Layers != "" {
		if h, err := layers.DecodeHead([]byte(o.Layers)); err == nil {
			return h
		}
	}
	return layers.Head{}
}

func (l *live) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	l.mu.Lock()
	l.lost.begin(pool)
	l.mu.Unlock()
	return l.Objects.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
		l.mu.Lock()
		objs = slices.DeleteFunc(slices.Clone(objs), func(o wire.PGObject) bool {
			l.lost.add(pool, o)
			if id, _ := wire.ParseLayer(o.Name); id != 0 {
				l.lacking[id]--
				l.highest = max(l.highest, id)
				return true
			}
			h := headOf(o)
			l.highest = max(l.highest, h.Born)
			for _, id := range h.Layers {
				l.lacking[id]++
			}
			pastEnd := o.Damage == wire.DamageGivenUp && o.Size == 0 // it has only marks, of a file that was open
			return h.Removed || pastEnd || pool == l.p.MetaPool && mds.IsSnapshotObject(o.Name)
		})
		l.mu.Unlock()
		each(objs, done, total)
	})
}

// eachObject visits all objects of the file system.
func (l *live) eachObject(ctx context.Context, visit func(pool uint32, o wire.PGObject) error) (failure error) {
	for _, pool := range append([]uint32{l.p.MetaPool, l.p.DataPool}, l.p.AddedPools...) {
		err := l.Objects.List(ctx, pool, func(objs []wire.PGObject, _, _ int) {
			l.mu.Lock()
			defer l.mu.Unlock()
			for i := 0; i < len(objs) && failure == nil; i++ {
				failure = visit(pool, objs[i])
			}
		})
		failure = cmp.Or(failure, err)
	}
	return failure
}

// checkSnapshots follows a reading of the whole file system. Without the journals it cannot tell
// which clones there are, and returns no gaps.
func (l *live) checkSnapshots(ctx context.Context, prog Progress, rep *Report) (found []fsck.Finding, gaps *snapshotGaps, err error) {
	used := l.p.Snapshots || l.highest > 0 || l.table.Last() > 0 || len(l.table.Unreadable()) > 0
	if used && !rep.has(fsck.JournalDamaged) {
		if gaps, err = l.findGaps(ctx, prog); err != nil {
			return nil, nil, err
		}
	}
	found, err = l.check(ctx, prog, gaps)
	return append(gaps.findings(), found...), gaps, err
}

// check reads the snapshots and compares their layers with the table.
func (l *live) check(ctx context.Context, prog Progress, gaps *snapshotGaps) (found []fsck.Finding, _ error) {
	damage, previous := map[wire.SnapID]error{}, map[wire.Ino]wire.SnapID{}
	for i, row := range l.table.Rows() {
		if row.State == wire.SnapLive {
			var err error
			if damage[row.ID], err = l.checkTreeOnce(row, previous[row.Root]); err != nil {
				return nil, err
			}
			if damage[row.ID] == nil {
				previous[row.Root] = row.ID
			}
		}
		if prog != nil {
			prog("snapshots", i+1, len(l.table.Rows()))
		}
	}
	leftovers, err := l.checkLayers(ctx, damage)
	if err != nil {
		return nil, err
	}
	now, err := l.readTable(ctx) // what was deleted meanwhile may have been read half trimmed
	if err != nil {
		return nil, err
	}
	for _, row := range now.Rows() {
		if err := damage[row.ID]; err != nil && row.State <= wire.SnapDeleted {
			found = append(found, fsck.OfSnapshot(fsck.SnapshotDamaged, row.ID, l.snapshotPath(ctx, row), err.Error()))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(leftovers)) {
		code := fsck.SnapshotLeftover
		if gaps == nil || gaps.tableDamaged() || id <= now.LostUpTo() { // a missing row does not prove a deletion
			code = fsck.SnapshotLost
		}
		if gaps != nil && gaps.rows[id] != 0 {
			continue // a clone needs it
		}
		found = append(found, fsck.OfSnapshot(code, id, "", fmt.Sprintf("%d objects keep old data for it", leftovers[id])))
	}
	lost, err := l.lost.findings(ctx, l, l.p)
	return append(found, lost...), err
}

// checkLayers looks again if the counts of the first listing were suspect, which changes can also cause.
func (l *live) checkLayers(ctx context.Context, damage map[wire.SnapID]error) (map[wire.SnapID]int, error) {
	now, err := l.readTable(ctx)
	if err != nil {
		return nil, err
	}
	leftovers := map[wire.SnapID]int{}
	maps.DeleteFunc(l.lacking, func(id wire.SnapID, n int) bool { return n <= 0 && now.Get(id) != nil })
	if len(l.lacking) == 0 {
		return leftovers, nil
	}
	return leftovers, l.eachObject(ctx, func(pool uint32, o wire.PGObject) error {
		id, _ := wire.ParseLayer(o.Name)
		if _, suspect := l.lacking[id]; suspect && now.Get(id) == nil {
			leftovers[id]++
		}
		for _, id := range headOf(o).Layers {
			if l.lacking[id] <= 0 || damage[id] != nil {
				continue
			}
			layer := wire.ObjectID{Pool: pool, Name: wire.LayerName(id, o.Name)}
			if e, _, err := l.Objects.Do(ctx, layer, []wire.ObjOp{{Kind: wire.ObjStat}}); err != nil {
				return err
			} else if e != 0 {
				damage[id] = fmt.Errorf("%v: %w", layer, syscall.Errno(e))
			}
		}
		return nil
	})
}

// repairSnapshots repairs the findings of checkSnapshots. The ranks are down.
func (l *live) repairSnapshots(ctx context.Context, found []fsck.Finding, gaps *snapshotGaps) error {
	if err := l.closeGaps(ctx, gaps); err != nil {
		return fmt.Errorf("fsck: %w", err)
	}
	if slices.ContainsFunc(found, func(f fsck.Finding) bool { return f.Code == fsck.SnapshotLeftover }) {
		if _, err := l.trimRowless(ctx, func(id wire.SnapID) bool { return id > l.table.LostUpTo() }); err != nil {
			return fmt.Errorf("fsck: %w", err)
		}
	}
	for i, f := range found {
		found[i].Repaired = f.Code == fsck.SnapshotLeftover || f.Code == fsck.SnapshotTable || f.Code == fsck.HoldMissing
	}
	return nil
}

// trimRowless frees the layers of the selected snapshots that have no row, and counts them.
func (l *live) trimRowless(ctx context.Context, selected func(wire.SnapID) bool) (n int, err error) {
	err = l.eachObject(ctx, func(pool uint32, o wire.PGObject) error {
		id, name := wire.ParseLayer(o.Name)
		if id == 0 || l.table.Get(id) != nil || !selected(id) {
			return nil
		}
		n++
		trim := wire.ObjOp{Kind: wire.ObjTrim, Off: uint64(id), Len: uint64(l.table.Newest(id))}
		return l.change(ctx, mds.ObjectOp{Obj: wire.ObjectID{Pool: pool, Name: name}, Ops: []wire.ObjOp{trim}})
	})
	return n, err
}

// change runs an operation as it is, without a Keep of its own.
func (l *live) change(ctx context.Context, op mds.ObjectOp) error {
	e, _, err := l.doOp(ctx, op)
	if err == nil && e != 0 {
		err = syscall.Errno(e)
	}
	if err != nil {
		return fmt.Errorf("%v %v: %w", op.Ops[len(op.Ops)-1].Kind, op.Obj, err)
	}
	return nil
}

// checkTreeOnce passes over a snapshot that an interrupted run has found sound.
func (l *live) checkTreeOnce(row *wire.Snapshot, earlier wire.SnapID) (damage, err error) {
	if l.state != nil && l.state.WasSound(row.ID) {
		return nil, nil
	}
	if damage = l.checkTree(row, earlier); damage != nil || l.state == nil {
		return damage, nil
	}
	return nil, l.state.MarkSound(row.ID)
}

// checkTree reads a snapshot, except for the directories that are as in a sound earlier one.
func (l *live) checkTree(row *wire.Snapshot, earlier wire.SnapID) error {
	var group errgroup.Group
	group.SetLimit(16)
	var checkDir func(dir wire.Ino) error
	descend := func(e *wire.SnapEntry) error {
		if dir := e.Stat.Ino; e.Stat.Attr.Mode&syscall.S_IFMT == syscall.S_IFDIR && !group.TryGo(func() error { return checkDir(dir) }) {
			return checkDir(dir)
		}
		return nil
	}
	checkDir = func(dir wire.Ino) (err error) {
		changed, listed := map[string]bool{}, uint64(0)
		if earlier != 0 {
			_, err = l.table.ReadDir(wire.SnapRequest{ID: row.ID, Dir: dir, Part: wire.SnapChanged, Other: earlier}, func(e *wire.SnapEntry) error {
				if len(changed) < pageKeys {
					changed[e.Name] = true
				}
				return nil
			})
		}
		all := earlier == 0 || len(changed) == pageKeys || err != nil // the next read meets that error too
		counted, err := l.table.ReadDir(wire.SnapRequest{ID: row.ID, Dir: dir}, func(e *wire.SnapEntry) error {
			listed++
			if slices.ContainsFunc(providing(e.Stat.Origins), func(o wire.Origin) bool { return l.table.Newest(o.Snap) != o.Snap }) {
				return fmt.Errorf("the clone %v has lost its origin", e.Stat.Ino)
			} else if all || changed[e.Name] {
				return descend(e)
			}
			return nil
		})
		if err == nil && counted != listed {
			err = fmt.Errorf("directory %v counts %d entries and has %d", dir, counted, listed)
		}
		return err
	}
	_, err := l.table.Read(wire.SnapRequest{ID: row.ID, Dir: row.Root, Part: wire.SnapRoot}, descend)
	return cmp.Or(group.Wait(), err)
}
