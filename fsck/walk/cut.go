package walk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// An older copy of a PG may have missed truncations. Its objects then hold data past the ends of their files, which
// would show in the hole as soon as such a file grows.

// survivor is a data object that a closed PG still has.
type survivor struct {
	object  wire.ObjectID
	index   uint64
	size    uint64
	proper  uint64 // the most that belongs to its file
	version wire.Version
}

// survivorsByFile takes about 150 bytes for each object.
type survivorsByFile map[copyID][]*survivor

func (byFile survivorsByFile) all() []*survivor {
	return slices.Concat(slices.Collect(maps.Values(byFile))...)
}

// cutSurvivors repeats the missed truncations. It changes nothing if the metadata may be
// older than the data, since a size may then be too small.
func (l *live) cutSurvivors(ctx context.Context, prog Progress, rep *OnlineReport) error {
	salvaged, err := markedLost(ctx, l.Objects, l.p)
	if err != nil || len(salvaged) > 0 || l.losses.inPool(l.p.MetaPool) {
		return err
	}
	found, err := l.listSurvivors(ctx, prog)
	if err != nil {
		return err
	}
	if found, err = l.tooLong(ctx, prog, found); err != nil {
		return err
	}
	// Another repair may reopen the PG meanwhile. A write then shows in the sizes below, or changes the version.
	if err := each(ctx, found.all(), l.readVersion); err != nil {
		return err
	}
	if found, err = l.tooLong(ctx, prog, found); err != nil {
		return err
	}
	var keep *wire.Keep // any snapshot may read what is cut off, also a deleted one through its clones
	for _, row := range l.table.Rows() {
		keep = keepAlso(keep, row)
	}
	return each(ctx, found.all(), func(ctx context.Context, s *survivor) error {
		err := l.change(ctx, mds.ObjectOp{Obj: s.object, Ops: s.cutSteps(), Keep: keep})
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case err == nil:
			rep.CutObjects++
		case errors.Is(err, syscall.EIO): // its shards are lost, which must not keep the other objects closed
			rep.Left = append(rep.Left, fmt.Sprintf("object %v has data past the end of its file, and cannot be read", s.object))
		case !errors.Is(err, syscall.ERANGE) && !errors.Is(err, syscall.ENOENT):
			return err
		}
		return nil
	})
}

func (s *survivor) cutSteps() []wire.ObjOp {
	unchanged := wire.ObjOp{Kind: wire.ObjAssertVersion, AssertN: s.version}
	if s.proper == 0 {
		return []wire.ObjOp{unchanged, {Kind: wire.ObjRemove}}
	}
	return []wire.ObjOp{unchanged, {Kind: wire.ObjStat}, {Kind: wire.ObjTruncate, Off: s.proper}} // the stat keeps it from creating
}

func (l *live) readVersion(ctx context.Context, s *survivor) error {
	errno, res, err := l.doOp(ctx, mds.ObjectOp{Obj: s.object, Ops: []wire.ObjOp{{Kind: wire.ObjStat}}})
	if err == nil && errno == 0 { // else the version stays zero, and the cut is refused
		s.version = res[0].Version
	}
	return err
}

func (l *live) listSurvivors(ctx context.Context, prog Progress) (survivorsByFile, error) {
	closed, found := l.losses.closed(), survivorsByFile{}
	for _, pool := range l.dataPools() {
		if !closed.inPool(pool) {
			continue
		}
		err := l.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
			l.mu.Lock()
			defer l.mu.Unlock()
			for _, o := range objs {
				object := wire.ObjectID{Pool: pool, Name: o.Name}
				if ino, index, isData := wire.ParseDataObject(o.Name); isData && closed.cover(object) {
					file := copyID{ino, pool}
					found[file] = append(found[file], &survivor{object: object, index: index, size: o.Size})
				}
			}
			prog("listing data", done, total)
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// tooLong reads the sizes of the files, and returns the objects that go beyond them. It leaves the objects of
// deleted files to fsck.
func (l *live) tooLong(ctx context.Context, prog Progress, found survivorsByFile) (survivorsByFile, error) {
	if len(found) == 0 {
		return found, nil
	}
	inv, err := l.takeInventory(ctx, prog, func(_ context.Context, _ *inventory, _ place, rec *mds.DentryRecord, _ bool) (bool, error) {
		return isHomeOf(rec, syscall.S_IFREG) && found[copyID{rec.Ino, rec.Inode.Pool}] != nil, nil
	})
	if err != nil {
		return nil, err
	}
	longest := map[copyID]*mds.InodeRecord{}
	for _, rec := range inv.records { // a file that is being renamed between ranks may have two
		if file := (copyID{rec.Ino, rec.Inode.Pool}); longest[file] == nil || mayReach(rec.Inode) > mayReach(longest[file]) {
			longest[file] = rec.Inode
		}
	}
	long := survivorsByFile{}
	for file, in := range longest {
		for _, s := range found[file] {
			if s.proper = mds.LayoutOf(in).Below(s.index, mayReach(in)); s.size > s.proper {
				long[file] = append(long[file], s)
			}
		}
	}
	return long, nil
}

// mayReach is how far a file's objects may have data, also of a writer or for a truncation that is in progress.
func mayReach(in *mds.InodeRecord) uint64 {
	end := max(in.Size, in.CutFrom)
	for _, r := range in.Ranges {
		end = max(end, r.Max)
	}
	return end
}
