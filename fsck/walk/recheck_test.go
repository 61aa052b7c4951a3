package walk

import (
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// flawed adds faults to a synthetic tree, which a test can take away while a check waits.
type flawed struct {
	*synthetic
	orphan, unindexed, miscounted, unreadable atomic.Bool

	incarnation atomic.Uint64 // of the journal, less 1
	trimmed     atomic.Bool
	dataLists   atomic.Int64
}

const flawedDir = 3

var orphanObject = wire.DataObject(syntheticParams.DataPool, wire.FirstFreeIno, 0) // the root has another number

func (f *flawed) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	inDir := obj.Name == mds.DirObjectName(dirIno(flawedDir))
	switch {
	case obj == orphanObject && f.orphan.Load():
		return 0, []wire.ObjResult{{Size: 1}}, nil
	case obj == orphanObject:
		return uint32(syscall.ENOENT), nil, nil
	case obj.Pool == syntheticParams.DataPool:
		return 0, []wire.ObjResult{{Size: 1}}, nil
	case inDir && f.unreadable.Load():
		return uint32(syscall.EIO), nil, nil
	case obj == headObject(syntheticParams.MetaPool, 0):
		h := journal.Header{Inc: journal.Incarnation(1 + f.incarnation.Load())}
		if h.Inc > 1 {
			h.Start = journal.Pos(f.end.Load())
			h.Durable = h.Start
		}
		if f.trimmed.Swap(false) {
			h.Expire.Pos, h.Durable = 1<<20, 1<<20
		}
		return 0, []wire.ObjResult{{Data: h.Encode()}}, nil
	}
	e, res, err := f.synthetic.Do(ctx, obj, ops)
	if inDir && len(ops) > 1 && f.miscounted.Load() {
		h := f.header(flawedDir)
		h.Entries++
		res[1].Pairs[0].Val = mds.EncodeRecord(h)
	}
	return e, res, err
}

func (f *flawed) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	if pool == syntheticParams.DataPool {
		f.dataLists.Add(1)
		if f.orphan.Load() {
			each([]wire.PGObject{{Name: orphanObject.Name, Size: 1}}, 1, 1)
		}
	}
	return f.synthetic.List(ctx, pool, each)
}

// journalFile journals a newer record of the first file of a directory.
func (f *flawed) journalFile(dir int, countedTooHigh uint64) {
	e, h := &mds.EntryRecord{}, f.header(dir)
	rec := homeRecord(fileName(1), fileInode(dir, 1))
	rec.Version = 3
	h.Version++
	h.Entries += countedTooHigh
	e.AddDentry(dirIno(dir), fileName(1), rec, h)
	f.append(e)
}

func newFlawed(t *testing.T) *flawed {
	f := &flawed{synthetic: newSynthetic(t, 40)}
	f.keep = func(ino wire.Ino) bool { return ino != fileIno(flawedDir, 1) || !f.unindexed.Load() }
	return f
}

func TestAFindingIsConfirmedByItsOwnObjects(t *testing.T) {
	orphan := func(f *flawed) *atomic.Bool { return &f.orphan }
	unindexed := func(f *flawed) *atomic.Bool { return &f.unindexed }
	miscounted := func(f *flawed) *atomic.Bool { return &f.miscounted }
	for _, c := range []struct {
		name                string
		fault               func(*flawed) *atomic.Bool
		meanwhile           func(*flawed)
		want                fsck.Code // "": none
		readings, dataLists int
	}{
		{"an orphan stays", orphan, nil, fsck.DataOrphan, 1, 1},
		{"an orphan is purged", orphan, func(f *flawed) { f.orphan.Store(false) }, "", 1, 1},
		{"an orphan outlasts a failover", orphan, func(f *flawed) { f.incarnation.Add(1) }, fsck.DataOrphan, 1, 1},
		{"the journal is trimmed unread", orphan, func(f *flawed) { f.trimmed.Store(true) }, fsck.DataOrphan, 2, 2},
		{"an index entry stays away", unindexed, nil, fsck.IndexWrong, 1, 1},
		{"an index entry is written", unindexed, func(f *flawed) { f.unindexed.Store(false) }, "", 1, 1},
		{"an unindexed file is journaled", unindexed, func(f *flawed) { f.journalFile(flawedDir, 0) }, "", 1, 1},
		{"another directory is busy", miscounted, func(f *flawed) { f.journalFile(flawedDir+1, 0) }, fsck.DirCounts, 1, 1},
		{"an entry corrects a count", miscounted, func(f *flawed) { f.journalFile(flawedDir, 0) }, "", 2, 1},
		{"an entry keeps a count wrong", miscounted, func(f *flawed) { f.journalFile(flawedDir, 1) }, fsck.DirCounts, 2, 1},
		{"the cause of orphans is mended", func(f *flawed) *atomic.Bool { return &f.unreadable }, func(f *flawed) { f.unreadable.Store(false) }, "", 2, 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, p := newFlawed(t), syntheticParams
				p.Live = true
				c.fault(f).Store(true)
				if c.meanwhile != nil {
					time.AfterFunc(livePause+tailEvery/2, func() { c.meanwhile(f) })
				}
				rep, err := Check(t.Context(), f, p, nil)
				if err != nil {
					t.Fatal(err)
				}
				want := slices.DeleteFunc([]fsck.Code{c.want}, func(code fsck.Code) bool { return code == "" })
				if !slices.Equal(codesOf(rep), want) || rep.Readings != c.readings || f.dataLists.Load() != int64(c.dataLists) {
					t.Errorf("found %v in %d readings and %d listings of data", codesOf(rep), rep.Readings, f.dataLists.Load())
				}
				if rep.Sum.DataObjects < f.dirs*filesPerDir {
					t.Errorf("looked at %+v", rep.Sum)
				}
			})
		})
	}
}

// No daemon has the rank when the check begins. The check must notice the successor before it has read all.
func TestACheckThatBeginsDuringAFailoverGoesOnline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFlawed(t)
		rep, err := Check(t.Context(), f, syntheticParams, func(what string, _, _ int) {
			if what == "listing metadata" && f.incarnation.CompareAndSwap(0, 1) {
				time.Sleep(2 * tailEvery)
			}
		})
		if err != nil || !rep.Live || rep.Restarts != 1 || len(rep.Findings) > 0 || f.dataLists.Load() != 1 {
			t.Errorf("%+v after %d listings of data: %v", rep, f.dataLists.Load(), err)
		}
	})
}
