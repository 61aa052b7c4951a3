package walk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// OnlineOptions selects what RepairOnline does.
type OnlineOptions struct {
	// Losses are those of the OSDMap. The objects of the closed ones are rebuilt or marked as lost.
	Losses []clustermap.Loss
	// OnlyLosses leaves other damage alone: an OSD that is down may have a good copy.
	OnlyLosses bool
	// Confirmed says that no OSD can have newer metadata than the running OSDs. Only then does the repair cut off
	// what the objects of a closed PG hold past the ends of their files.
	Confirmed bool
	// Recovered are files that a repair has found or extended. They are marked in reopened PGs too.
	Recovered []wire.Ino
	// Preserve, if set, returns once running ranks have journaled what they cache of damaged dirfrags.
	Preserve func(ctx context.Context, dirs []wire.Ino) error
	Progress Progress
}

// OnlineReport says what it has done.
type OnlineReport struct {
	Directories   []wire.Ino `json:"directories"` // rebuilt dirfrags, which the ranks must count again
	Left          []string   `json:"left"`        // those that need an offline repair, and why
	IndexEntries  int        `json:"index_entries"`
	Holds         int        `json:"holds"`
	SnapshotTable bool       `json:"snapshot_table"` // it was rebuilt, so the ranks must start again
	MarkedObjects int        `json:"marked_objects"`
	CutObjects    int        `json:"cut_objects"` // of an older copy, which had missed a truncation
}

// RepairOnline makes damaged metadata usable again, and marks the data of lost PGs, whether or not the
// ranks run. It frees nothing that belongs to a file. It reads all directories several times.
func RepairOnline(ctx context.Context, o SnapshotObjects, p fsck.Params, opt OnlineOptions) (*OnlineReport, error) {
	l, err := withSnapshots(ctx, o, p)
	if err != nil {
		return nil, err
	}
	if opt.Progress == nil {
		opt.Progress = func(string, int, int) {}
	}
	rep := &OnlineReport{Directories: []wire.Ino{}, Left: []string{}}
	l.losses = opt.Losses
	closed := l.losses.closed()
	if !opt.OnlyLosses || closed.inPool(p.MetaPool) {
		if err := l.repairTree(ctx, opt, closed, rep); err != nil {
			return rep, err
		}
		if err := l.repairClones(ctx, opt.Progress, rep); err != nil {
			return rep, err
		}
	}
	if slices.ContainsFunc(l.dataPools(), closed.inPool) {
		if rep.MarkedObjects, err = l.markLost(ctx, opt.Progress, closed, nil); err != nil {
			return rep, err
		}
		if opt.Confirmed {
			if err := l.cutSurvivors(ctx, opt.Progress, rep); err != nil {
				return rep, err
			}
		}
	}
	if len(opt.Recovered) == 0 || !slices.ContainsFunc(l.dataPools(), losses(opt.Losses).inPool) {
		return rep, nil
	}
	only := map[wire.Ino]bool{}
	for _, ino := range opt.Recovered {
		only[ino] = true
	}
	n, err := l.markLost(ctx, opt.Progress, opt.Losses, only)
	rep.MarkedObjects += n
	return rep, err
}

// repairTree rebuilds the index where it is lost, and then the damaged dirfrags.
func (l *live) repairTree(ctx context.Context, opt OnlineOptions, closed losses, rep *OnlineReport) error {
	index := &indexWriter{live: l, closed: closed, batches: map[string][]wire.KV{}}
	inv, err := l.takeInventory(ctx, opt.Progress, index.take)
	if err == nil {
		err = index.flush(ctx)
	}
	rep.IndexEntries = index.written
	if err != nil {
		return err
	}
	if err := errors.Join(l.markRevived(ctx, inv), l.markRevivedJournals(ctx, inv)); err != nil {
		return err
	}
	selectHurt := func() map[wire.Ino]*hurtDir {
		hurt := maps.Clone(inv.hurt)
		maps.DeleteFunc(hurt, func(dir wire.Ino, _ *hurtDir) bool {
			return opt.OnlyLosses && !closed.cover(l.dirObject(dir))
		})
		return hurt
	}
	// A preserved entry may lead to a further directory without an object.
	for preserved := map[wire.Ino]bool{}; opt.Preserve != nil; {
		dirs := slices.DeleteFunc(slices.Sorted(maps.Keys(selectHurt())), func(dir wire.Ino) bool { return preserved[dir] })
		if len(dirs) == 0 {
			break
		}
		for _, dir := range dirs {
			preserved[dir] = true
		}
		if err := opt.Preserve(ctx, dirs); err != nil {
			return err
		}
		if inv, err = l.takeInventory(ctx, opt.Progress, keepNothing); err != nil {
			return err
		}
	}
	hurt := selectHurt()
	if len(hurt) == 0 {
		return nil
	}
	indexLost := index.written > 0 || losses(opt.Losses).inPool(l.p.MetaPool)
	written, left, err := l.rebuildDirs(ctx, opt.Progress, inv, hurt, indexLost)
	rep.Directories = append(rep.Directories, written...)
	for _, dir := range slices.Sorted(maps.Keys(left)) {
		rep.Left = append(rep.Left, fmt.Sprintf("directory %v: %s", dir, left[dir]))
	}
	return err
}

// survivors lists the dirfrags that have an object in a closed PG. It is from an older copy of the PG,
// or has only what a salvaged journal had.
func (l *live) survivors(inv *inventory) []wire.Ino {
	closed := l.losses.closed()
	return slices.DeleteFunc(slices.Clone(inv.dirs), func(dir wire.Ino) bool { return !closed.cover(l.dirObject(dir)) })
}

func (l *live) dirObject(dir wire.Ino) wire.ObjectID {
	return wire.ObjectID{Pool: l.p.MetaPool, Name: mds.DirObjectName(dir)}
}

// markRevived puts the survivors on the list of damage.
func (l *live) markRevived(ctx context.Context, inv *inventory) error {
	return each(ctx, l.survivors(inv), func(ctx context.Context, dir wire.Ino) error {
		if isSystemDir(dir) || inv.incomplete[dir] != 0 {
			return nil
		}
		return l.change(ctx, mds.ObjectOp{Obj: l.dirObject(dir), Ops: []wire.ObjOp{markIncomplete()}})
	})
}

// rebuildOffline rebuilds the dirfrags of closed PGs ahead of an offline repair. That repair would take
// their entries for orphans, and remove the names from the index.
func (l *live) rebuildOffline(ctx context.Context, opt RepairOptions, rep *Report) error {
	prog := opt.Progress
	if prog == nil {
		prog = func(string, int, int) {}
	}
	inv, err := l.takeInventory(ctx, prog, keepNothing)
	if err != nil {
		return err
	}
	closed := l.losses.closed()
	for _, dir := range l.survivors(inv) {
		inv.hurtDir(dir).partial = true
	}
	maps.DeleteFunc(inv.hurt, func(dir wire.Ino, _ *hurtDir) bool { return !closed.cover(l.dirObject(dir)) })
	if err := opt.Allowed(); err != nil {
		return err
	}
	written, _, err := l.rebuildDirs(ctx, prog, inv, inv.hurt, true) // the offline repair takes those that are left
	for _, dir := range slices.DeleteFunc(written, isSystemDir) {
		f := fsck.OfObject(fsck.DirMissing, dir.String(), "its object was in a lost PG")
		f.Repair = "rebuild it from the index (--undo leaves this)"
		f.Repaired = true
		rep.Findings = append(rep.Findings, f)
	}
	return err
}

func keepNothing(context.Context, *inventory, place, *mds.DentryRecord, bool) (bool, error) {
	return false, nil
}

func (l *live) repairClones(ctx context.Context, prog Progress, rep *OnlineReport) error {
	if !l.p.Snapshots {
		return nil
	}
	for _, pool := range append(l.dataPools(), l.p.MetaPool) { // for the highest id that an object names
		if err := l.List(ctx, pool, func(_ []wire.PGObject, done, total int) { prog("listing objects", done, total) }); err != nil {
			return err
		}
	}
	gaps, err := l.findGaps(ctx, prog)
	if err != nil {
		return err
	}
	rep.Holds, rep.SnapshotTable = len(gaps.holds), gaps.tableDamaged()
	return l.closeGaps(ctx, gaps)
}

// indexBatch is the number of entries that an indexWriter holds.
const indexBatch = 4096

// indexWriter derives the entries of lost index objects from the stored dentries. A rank writes
// those of the journaled ones when it stores them.
type indexWriter struct {
	*live
	closed losses

	mu      sync.Mutex
	batches map[string][]wire.KV // by object
	held    int
	written int
}

// take is a selector that keeps nothing.
func (w *indexWriter) take(ctx context.Context, inv *inventory, at place, rec *mds.DentryRecord, stored bool) (bool, error) {
	if !stored || rec.Kind != mds.DentryHome || rec.Ino < wire.FirstFreeIno {
		return false, nil
	}
	object := mds.IndexObjectName(rec.Ino)
	_, number, _ := mds.MetaObject(object)
	if _, sound := slices.BinarySearch(inv.indexes, number); sound && !w.closed.cover(wire.ObjectID{Pool: w.p.MetaPool, Name: object}) {
		return false, nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	entry := mds.EncodeRecord(&mds.IndexRecord{Dir: at.dir, Name: at.name})
	w.batches[object] = append(w.batches[object], wire.KV{Key: mds.IndexKey(rec.Ino), Val: entry})
	if w.held++; w.held < indexBatch {
		return false, nil
	}
	return false, w.flush(ctx)
}

func (w *indexWriter) flush(ctx context.Context) error {
	err := each(ctx, slices.Sorted(maps.Keys(w.batches)), func(ctx context.Context, object string) error {
		set := wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: w.batches[object]}
		return w.change(ctx, mds.ObjectOp{Obj: wire.ObjectID{Pool: w.p.MetaPool, Name: object}, Ops: []wire.ObjOp{set}})
	})
	w.written += w.held
	w.batches, w.held = map[string][]wire.KV{}, 0
	return err
}
