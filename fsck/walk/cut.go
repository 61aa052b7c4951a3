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

// An older copy of a PG may have missed truncations, and moves to another pool. Its objects then hold data that is no
// part of their files, and that would show in a hole as soon as such a file grows or moves back.

// survivor is a data object that a closed PG still has.
type survivor struct {
	object  wire.ObjectID
	index   uint64
	size    uint64
	proper  uint64 // the most that belongs to its file
	version wire.Version

	passedOver bool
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
	err = each(ctx, found.all(), func(ctx context.Context, s *survivor) error {
		return l.tolerate(l.readVersion(ctx, s), s, rep)
	})
	if err != nil {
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
		if s.passedOver {
			return nil
		}
		if err := l.change(ctx, mds.ObjectOp{Obj: s.object, Ops: s.cutSteps(), Keep: keep}); err != nil {
			return l.tolerate(err, s, rep)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		rep.CutObjects++
		return nil
	})
}

// tolerate passes over an object that has changed or gone meanwhile. It does the same to one whose shards are lost,
// which must not keep the other objects closed, and reports that one. It returns any other error.
func (l *live) tolerate(err error, s *survivor, rep *OnlineReport) error {
	switch {
	case errors.Is(err, syscall.EIO):
		l.mu.Lock()
		defer l.mu.Unlock()
		rep.Left = append(rep.Left, fmt.Sprintf("object %v has data past the end of its file, and cannot be read", s.object))
	case !errors.Is(err, syscall.ERANGE) && !errors.Is(err, syscall.ENOENT):
		return err
	}
	s.passedOver = true
	return nil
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
	if err == nil && errno != 0 {
		err = syscall.Errno(errno)
	}
	if err != nil {
		return fmt.Errorf("stat %v: %w", s.object, err)
	}
	s.version = res[0].Version
	return nil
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
	pools := l.dataPools()
	inv, err := l.takeInventory(ctx, prog, func(_ context.Context, _ *inventory, _ place, rec *mds.DentryRecord, _ bool) (bool, error) {
		hasSurvivors := func(pool uint32) bool { return found[copyID{rec.Ino, pool}] != nil }
		return isHomeOf(rec, syscall.S_IFREG) && slices.ContainsFunc(pools, hasSurvivors), nil
	})
	if err != nil {
		return nil, err
	}
	records := map[wire.Ino][]*mds.InodeRecord{} // a file that is being renamed between ranks may have two
	for _, rec := range inv.records {
		records[rec.Ino] = append(records[rec.Ino], rec.Inode)
	}
	long := survivorsByFile{}
	for file, survivors := range found {
		for _, s := range survivors {
			s.proper = 0
			for _, in := range records[file.ino] {
				s.proper = max(s.proper, l.properBytes(in, s))
			}
			if len(records[file.ino]) > 0 && s.size > s.proper {
				long[file] = append(long[file], s)
			}
		}
	}
	return long, nil
}

// properBytes returns how much of an object must stay for a file.
func (l *live) properBytes(in *mds.InodeRecord, s *survivor) uint64 {
	switch layout := mds.LayoutOf(in); {
	case s.object.Pool == layout.Pool:
		return layout.Below(s.index, mayReach(in))
	case s.object.Pool == mds.OtherPoolOf(in): // the rank removes it, unless the move succeeds
		return s.size
	case l.losses.cover(wire.DataObject(layout.Pool, in.Ino, s.index)): // it may be all that is left of those bytes
		return s.size
	default:
		return 0
	}
}

// mayReach is how far a file's objects may have data, also of a writer or for a truncation that is in progress.
func mayReach(in *mds.InodeRecord) uint64 {
	end := max(in.Size, in.CutFrom)
	for _, r := range in.Ranges {
		end = max(end, r.Max)
	}
	return end
}
