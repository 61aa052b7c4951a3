package cache

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// fixture is the host, journal and store of a cache. Entry i spans positions i to i+1.
type fixture struct {
	*Cache
	objects objects.Store
	pending []func()
	entries [][]byte
	durable journal.Pos
	err     error
}

func start(store objects.Store) *fixture {
	f := &fixture{objects: store}
	e := &env.Env{Now: 1, Exit: func(err error) { f.err = err },
		Log: func(_ env.Level, format string, args ...any) { f.err = fmt.Errorf(format, args...) }}
	f.Cache = New(Config{}, e, f, f, f, inonum.NewIndex(f, 0))
	f.SetLimit(1 << 30)
	return f
}

// withRoot returns a cache with an empty root directory.
func withRoot() (*fixture, *Dir) {
	f := start(objects.Store{})
	f.objects[dirObject(f.Base().Ino())] = &objects.Object{} // a flush of an imported directory needs its object
	root := f.create(f.ImportDir(f.Base(), record.Header{}), "root", wire.RootIno, record.ModeDir)
	f.CreateDir(root)
	return f, root.Dir()
}

func (f *fixture) Writable() bool           { return true }
func (f *fixture) End() journal.Pos         { return journal.Pos(len(f.entries)) }
func (f *fixture) Durable() journal.Pos     { return f.durable }
func (f *fixture) Expire()                  {}
func (f *fixture) Added(*Inode)             {}
func (f *fixture) Loaded(*Inode)            {}
func (f *fixture) Dropped(wire.Ino)         {}
func (f *fixture) HeaderLoaded(*Dir)        {}
func (f *fixture) Fetched(*Dir)             {}
func (f *fixture) Released(*Inode)          {}
func (f *fixture) Retains(*Inode) bool      { return false }
func (f *fixture) EndLease(l *Lease)        { f.RemoveLease(l) }
func (f *fixture) WatchLoner(*Inode, int64) {}
func (f *fixture) ID() uint64               { return 7 }

func (f *fixture) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	f.pending = append(f.pending, func() { done(f.apply(obj, ops...)) })
}

func (f *fixture) apply(obj wire.ObjectID, ops ...wire.ObjOp) (uint32, []wire.ObjResult) {
	errno, res, err := f.objects.Apply(obj, ops)
	must.NoErr(err, "apply to %v", obj)
	return errno, res
}

func dirObject(dir wire.Ino) wire.ObjectID { return wire.ObjectID{Name: record.DirObjectName(dir)} }

// stored returns the omap of a directory's object, with the header under "".
func (f *fixture) stored(dir wire.Ino) map[string][]byte {
	_, res := f.apply(dirObject(dir), wire.ObjOp{Kind: wire.ObjGetXattrs}, wire.ObjOp{Kind: wire.ObjOmapRange, Max: math.MaxInt32})
	values := map[string][]byte{}
	for _, kv := range res[0].Pairs {
		if kv.Key == record.HeaderXattr {
			values[""] = kv.Val
		}
	}
	for _, kv := range res[1].Pairs {
		values[kv.Key] = kv.Val
	}
	return values
}

func (f *fixture) settle() {
	f.durable = f.End()
	for ; len(f.pending) > 0; f.pending = f.pending[1:] {
		f.pending[0]()
	}
	f.DropIdle()
	f.Check(true)
}

func (f *fixture) journal(dentries ...*Dentry) {
	var ch Change
	var u record.Update
	for _, dn := range dentries {
		ch.AddDentry(dn)
	}
	ch.Fill(&u, 0)
	f.entries = append(f.entries, u.Append(nil))
	f.Journaled(&ch, f.End()-1, f.End())
	ch.Stamp(f.End(), 0, 0)
}

func (f *fixture) create(d *Dir, name string, ino wire.Ino, mode uint32) *Inode {
	in := f.Add(record.Inode{Ino: ino, Mode: mode, Nlink: 1, Target: name})
	f.Bind(f.Dentry(d, name), record.Primary, in)
	d.Header.Entries++
	f.journal(in.Primary())
	f.Touch(in)
	return in
}

func (f *fixture) file(d *Dir, name string) *Inode {
	return f.create(d, name, wire.FirstFreeIno+wire.Ino(f.End()), record.ModeLink)
}

func (f *fixture) rename(in *Inode, name string) {
	old := in.Primary()
	f.Unbind(old)
	f.Bind(f.Dentry(old.Dir(), name), record.Primary, in)
	f.journal(in.Primary(), old)
}

func TestTrimKeepsWhatIsDirtyOrInUse(t *testing.T) {
	f, root := withRoot()
	pinned, capped, unused := f.file(root, "pinned"), f.file(root, "capped"), f.file(root, "unused")
	pinned.Pin()
	f.AddCap(capped, &caps.Record{Client: 7})
	used := f.Used()
	f.settle()
	f.SetLimit(1)
	f.Trim(true)
	if unused.Dropped() || !f.Overflowing() {
		t.Fatal("a dirty inode was trimmed")
	}
	f.settle()
	f.Trim(true)
	if !unused.Dropped() || pinned.Dropped() || capped.Dropped() || f.Used() >= used {
		t.Fatalf("dropped: unused %v, pinned %v, capped %v", unused.Dropped(), pinned.Dropped(), capped.Dropped())
	}
	dn, target := root.Lookup("unused"), ""
	f.LoadInodes([]*Dentry{dn}, func() { target = dn.Inode().Rec.Target })
	f.settle()
	if target != "unused" || f.Used() != used {
		t.Errorf("read %q back; %d bytes in use, were %d", target, f.Used(), used)
	}
}

func TestChangeDuringAFlushStaysDirtyAndReplayWinsOverTheObject(t *testing.T) {
	f, root := withRoot()
	in := f.file(root, "old")
	f.file(root, "other")
	f.FlushAll()
	f.rename(in, "new")
	f.settle()
	if len(f.DirtyDirs()) != 1 || root.DirtySince() != f.End()-1 {
		t.Fatalf("%d dirty dirfrags, the root since %d", len(f.DirtyDirs()), root.DirtySince())
	}
	next := start(f.objects)
	e, err := record.DecodeEntry(f.entries[root.DirtySince()])
	if err := errors.Join(err, next.Replay(&e, 0, 1)); err != nil || !next.Inode(wire.RootIno).IsStub() {
		t.Fatalf("the replay left no stub: %v", err)
	}
	d := next.Inode(wire.RootIno).Dir()
	next.Fetch(d)
	next.settle()
	if d.Has("old") || !d.Has("new") || !d.Has("other") || next.err != nil {
		t.Errorf("entries %v, error %v", d.Sorted(), next.err)
	}
}

func TestNullDentryStaysWhileDirtyOrLeased(t *testing.T) {
	f, root := withRoot()
	in := f.file(root, "old")
	dn := in.Primary()
	f.rename(in, "new")
	f.settle()
	lease := f.AddLease(dn, f)
	f.FlushAll()
	f.settle()
	if dn.Dropped() {
		t.Fatal("dropped too early")
	}
	f.RemoveLease(lease)
	f.settle()
	if !dn.Dropped() {
		t.Error("never dropped")
	}
}

// next completes one object operation.
func (f *fixture) next() {
	do := f.pending[0]
	f.pending = f.pending[1:]
	do()
}

func TestLargeFlushGoesInPiecesWithItsHeaderLast(t *testing.T) {
	for _, size := range []struct{ files, bytes, perPiece int }{{3000, 1, MaxFlushPiece}, {30, flushBytes / 2, 2}} {
		f, root := withRoot()
		for i := range size.files {
			f.file(root, fmt.Sprint(i)).Rec.Target = strings.Repeat("x", size.bytes)
		}
		var stored map[string][]byte
		f.Flush(root)
		for root.Flushing() {
			before := len(stored)
			f.env.BeginStep()
			f.next()
			stored = f.stored(wire.RootIno)
			if len(stored)-before > size.perPiece+1 || f.env.StepWork() > 2*size.perPiece {
				t.Fatalf("a write of %d keys, and then a step of %d units", len(stored)-before, f.env.StepWork())
			}
			if len(stored) == 0 {
				continue
			}
			if h, err := record.DecodeHeader(stored[""]); err != nil || (h.Version != 0) != (len(stored) == size.files+1) {
				t.Fatalf("with %d of %d entries, the header has version %d: %v", len(stored)-1, size.files, h.Version, err)
			}
		}
		if root.Dirty() || len(stored) != size.files+1 {
			t.Errorf("dirty: %v, with %d keys", root.Dirty(), len(stored))
		}
	}
}

func TestJournalSuppliesAHeaderThatAFlushDidNotReach(t *testing.T) {
	for _, dirty := range []bool{true, false} {
		f, root := withRoot()
		f.file(root, "f")
		if !dirty {
			f.FlushAll()
			f.settle()
		}
		f.objects[dirObject(wire.RootIno)] = &objects.Object{}
		root.complete = false
		f.Fetch(root)
		f.next()
		if (f.err == nil) != dirty || root.Complete() != dirty {
			t.Errorf("dirty: %v; complete: %v; error: %v", dirty, root.Complete(), f.err)
		}
	}
}

// A split moves null dentries without a journal entry, so nothing would repeat a missed removal.
func TestFlushRemovesANameThatMovesBeforeItsPiece(t *testing.T) {
	f, root := withRoot()
	f.SetFlushPiece(2)
	other := f.create(root, "other", wire.FirstFreeIno<<1, record.ModeDir)
	f.CreateDir(other)
	root.Header.Subdirs++
	var files []*Inode
	for _, name := range []string{"a", "b", "c"} {
		files = append(files, f.file(root, name))
	}
	f.FlushAll()
	f.settle()
	last := files[2].Primary()
	for _, in := range files {
		f.rename(in, in.Primary().Name()+"2")
	}
	f.Flush(root)
	f.MoveNull(last, other.Dir())
	f.settle()
	if _, stored := f.stored(wire.RootIno)["c"+record.KeySuffix]; stored || root.Dirty() {
		t.Errorf("the old name is stored: %v; dirty: %v", stored, root.Dirty())
	}
}

func TestDamagedRecordStopsTheRank(t *testing.T) {
	f, _ := withRoot()
	f.FlushAll()
	f.settle()
	damaged := []wire.KV{{Key: "root" + record.KeySuffix, Val: []byte{5}}}
	f.apply(dirObject(f.Base().Ino()), wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: damaged})
	next := start(f.objects)
	next.WhenComplete(next.DirOf(next.Base()), func() { t.Error("the fetch completed") })
	next.settle()
	if next.err == nil {
		t.Error("no error")
	}
}
