package cache

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// fixture is the host, journal and store of a cache. Entry i spans positions i to i+1.
type fixture struct {
	*Cache
	objects map[string]map[string][]byte // omaps, with the header under ""
	pending []func()
	entries [][]byte
	durable journal.Pos
	err     error
}

func start(objects map[string]map[string][]byte) *fixture {
	f := &fixture{objects: objects}
	e := &env.Env{Now: 1, Exit: func(err error) { f.err = err },
		Log: func(_ env.Level, format string, args ...any) { f.err = fmt.Errorf(format, args...) }}
	f.Cache = New(Config{}, e, f, f, f, inonum.NewIndex(f, 0))
	f.SetLimit(1 << 30)
	return f
}

// withRoot returns a cache with an empty root directory.
func withRoot() (*fixture, *Dir) {
	f := start(map[string]map[string][]byte{})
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
	f.pending = append(f.pending, func() {
		if f.objects[obj.Name] == nil {
			f.objects[obj.Name] = map[string][]byte{}
		}
		o, res := f.objects[obj.Name], make([]wire.ObjResult, len(ops))
		for i, op := range ops {
			switch op.Kind {
			case wire.ObjSetXattr:
				o[""] = op.Data
			case wire.ObjGetXattrs:
				res[i].Pairs = []wire.KV{{Key: record.HeaderXattr, Val: o[""]}}
			case wire.ObjOmapRange:
				op.Keys = slices.Sorted(maps.Keys(o))
			}
			for _, kv := range op.Pairs {
				o[kv.Key] = kv.Val
			}
			for _, key := range op.Keys {
				res[i].Pairs = append(res[i].Pairs, wire.KV{Key: key, Val: o[key]})
				if op.Kind == wire.ObjOmapRemove {
					delete(o, key)
				}
			}
		}
		done(0, res)
	})
}

func (f *fixture) settle() {
	for f.durable = f.End(); len(f.pending) > 0; f.pending = f.pending[1:] {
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
	ch.Fill(&u)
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
	if f.Trim(true); unused.Dropped() || !f.Overflowing() {
		t.Fatal("a dirty inode was trimmed")
	}
	f.settle()
	if f.Trim(true); !unused.Dropped() || pinned.Dropped() || capped.Dropped() || f.Used() >= used {
		t.Fatalf("dropped: unused %v, pinned %v, capped %v", unused.Dropped(), pinned.Dropped(), capped.Dropped())
	}
	dn, target := root.Lookup("unused"), ""
	f.LoadInodes([]*Dentry{dn}, func() { target = dn.Inode().Rec.Target })
	if f.settle(); target != "unused" || f.Used() != used {
		t.Errorf("read %q back; %d bytes in use, were %d", target, f.Used(), used)
	}
}

func TestChangeDuringAFlushStaysDirtyAndReplayWinsOverTheObject(t *testing.T) {
	f, root := withRoot()
	in := f.file(root, "old")
	f.file(root, "other")
	f.FlushAll()
	f.rename(in, "new")
	if f.settle(); len(f.DirtyDirs()) != 1 || root.DirtySince() != f.End()-1 {
		t.Fatalf("%d dirty dirfrags, the root since %d", len(f.DirtyDirs()), root.DirtySince())
	}
	next := start(f.objects)
	e, err := record.DecodeEntry(f.entries[root.DirtySince()])
	if err := errors.Join(err, next.Replay(&e, 0, 1)); err != nil || !next.Inode(wire.RootIno).IsStub() {
		t.Fatalf("the replay left no stub: %v", err)
	}
	d := next.Inode(wire.RootIno).Dir()
	next.Fetch(d)
	if next.settle(); d.Has("old") || !d.Has("new") || !d.Has("other") || next.err != nil {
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
	if f.settle(); dn.Dropped() {
		t.Fatal("dropped too early")
	}
	f.RemoveLease(lease)
	if f.settle(); !dn.Dropped() {
		t.Error("never dropped")
	}
}

func TestLargeFlushWritesItsHeaderLast(t *testing.T) {
	f, root := withRoot()
	for i := range 5 {
		f.file(root, fmt.Sprint(i)).Rec.Target = strings.Repeat("x", flushBytes/2)
	}
	var shape [][]wire.ObjOp
	for _, ops := range root.writes() {
		shape = append(shape, ops[1:]) // without the dentries
	}
	if len(shape) != 3 || len(shape[0])+len(shape[1]) > 0 || shape[2][0].Key != record.HeaderXattr {
		t.Errorf("writes end with %v", shape)
	}
}

func TestDamagedRecordStopsTheRank(t *testing.T) {
	f, _ := withRoot()
	f.FlushAll()
	f.settle()
	f.objects[record.DirObjectName(f.Base().Ino())]["root"+record.KeySuffix] = []byte{5}
	next := start(f.objects)
	next.WhenComplete(next.DirOf(next.Base()), func() { t.Error("the fetch completed") })
	if next.settle(); next.err == nil {
		t.Error("no error")
	}
}
