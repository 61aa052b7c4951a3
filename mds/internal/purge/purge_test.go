package purge

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// fixture is the store and the host. Its OSDs cannot list.
type fixture struct {
	t       *testing.T
	objects objects.Store
	pending []func()
	errno   uint32 // of removals
	removed []wire.Ino
	err     error
}

func setup(t *testing.T) (*fixture, IO) {
	f := &fixture{t: t, objects: objects.Store{}}
	return f, IO{f, &env.Env{Now: 1, Exit: func(err error) { f.err = err }}}
}

func (f *fixture) write(ino wire.Ino, size uint64) *cache.Inode {
	for at := uint64(0); at < size; at += 10 {
		f.objects[wire.DataObject(0, ino, at/10)] = &objects.Object{Data: make([]byte, min(10, size-at))}
	}
	in := &cache.Inode{Rec: record.Inode{Ino: ino, Mode: record.ModeReg, ObjectSize: 10, Size: size}}
	in.Stamp.Update(7, 0, 0)
	return in
}

func (f *fixture) Do(after journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	op := ops[len(ops)-1]
	if op.Kind.Mutates() && (after != 7 || len(f.pending) >= MaxInFlight) {
		f.t.Errorf("%v changed after position %d, with %d operations in flight", obj, after, len(f.pending))
	}
	f.pending = append(f.pending, func() {
		if op.Kind == wire.ObjList {
			done(objio.NotFound, nil)
			return
		}
		errno, res := f.apply(obj, ops...)
		if errno == 0 && op.Kind == wire.ObjRemove {
			errno = f.errno
		}
		done(errno, res)
	})
}

func (f *fixture) apply(obj wire.ObjectID, ops ...wire.ObjOp) (uint32, []wire.ObjResult) {
	errno, res, err := f.objects.Apply(obj, ops)
	if err != nil {
		f.t.Fatal(err)
	}
	return errno, res
}

func (f *fixture) settle(run func()) {
	run()
	for ; len(f.pending) > 0; run() {
		next := f.pending[0]
		f.pending = f.pending[1:]
		next()
	}
}

func (f *fixture) Unused(x *cache.Inode) bool                      { return !x.Purging }
func (f *fixture) DropContents(*cache.Inode) (wire.ObjectID, bool) { return wire.ObjectID{}, true }

func (f *fixture) Claim(x *cache.Inode) uint64 {
	x.Purging = true
	return x.Rec.Size
}

func (f *fixture) Remove(purged []*cache.Inode) {
	for _, x := range purged {
		f.removed = append(f.removed, x.Ino())
	}
}

func TestLargeFileDelaysNoOtherAndOpenFileStays(t *testing.T) {
	f, io := setup(t)
	q := NewQueue(io, f)
	large, small, open := f.write(1, 20_000), f.write(2, 25), f.write(3, 5)
	open.Purging = true
	for _, x := range []*cache.Inode{large, small, small, open} {
		q.Consider(x)
	}
	f.settle(func() { q.Run(0, true) })
	if !slices.Equal(f.removed, []wire.Ino{2, 1}) || len(f.objects) != 1 || q.Busy() {
		t.Errorf("removed %v, %d objects left", f.removed, len(f.objects))
	}
}

func TestHoldSparesNewFilesAndIsNotExtended(t *testing.T) {
	f, io := setup(t)
	ticks := &io.Env.Timers
	q := NewQueue(io, f)
	q.Hold(100, 5)
	q.Consider(f.write(4, 1))
	q.Consider(f.write(5, 1))
	f.settle(func() { q.Run(6, true) })
	q.Hold(200, 6)
	io.Env.Now = ticks.Next()
	f.settle(func() { q.Run(6, true) })
	if !slices.Equal(f.removed, []wire.Ino{5, 4}) || ticks.Next() != 0 {
		t.Errorf("removed %v, next tick at %d", f.removed, ticks.Next())
	}
}

func TestFailedDeletionKeepsTheStray(t *testing.T) {
	f, io := setup(t)
	q := NewQueue(io, f)
	f.errno = 5
	q.Consider(f.write(1, 1))
	f.settle(func() { q.Run(0, true) })
	if f.err != nil || io.Env.Damage.Empty() || len(f.removed) > 0 {
		t.Fatalf("removed %v, error %v, damage %v", f.removed, f.err, io.Env.Damage.Records())
	}
	f.errno = 0
	io.Env.Damage.RetryAll()
	f.settle(func() { q.Run(0, true) })
	if !io.Env.Damage.Empty() || len(f.removed) != 1 {
		t.Errorf("after a repair: removed %v, damage %v", f.removed, io.Env.Damage.Records())
	}
}

func TestTruncationWaitsForItsIntentAndProbeFindsTheEnd(t *testing.T) {
	f, io := setup(t)
	x, tr := f.write(1, 1000), NewTruncator(io)
	x.Rec.Size = 25
	var size uint64
	tr.Start(x, 1000, false, func() { io.ProbeSize(f.write(1, 0), 2000, func(n uint64) { size = n }) })
	f.settle(func() { tr.Run(6) })
	if tr.Len() == 0 {
		t.Error("done before the intent is durable")
	}
	tr.Run(7)
	f.settle(func() {})
	if size != 25 || tr.Len() != 0 {
		t.Errorf("size %d, %d truncations", size, tr.Len())
	}
}
