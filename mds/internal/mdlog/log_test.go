package mdlog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// fixture is the host, store and applier of a log. An entry is known by its first byte.
type fixture struct {
	log         Log
	env         env.Env
	objects     objects.Store
	pending     []func()
	dirty       []journal.Pos
	flushBefore journal.Pos
	applied     string
	err         error
}

func start(store objects.Store, create bool) *fixture {
	f := &fixture{objects: store}
	f.env.Exit = func(err error) { f.err = err }
	f.env.Log = func(_ env.Level, format string, args ...any) { f.err = fmt.Errorf(format, args...) }
	limits := Limits{SegmentBytes: 1000, Segments: 2}
	f.log.Init(Config{Create: create, Limits: limits, SlowNs: 100, MaxLagGraceNs: 50}, &f.env, f, f)
	f.log.Replay(f)
	return f
}

func created() *fixture { return start(objects.Store{}, true).settle() }

func (f *fixture) step() {
	next := f.pending[0]
	f.pending = f.pending[1:]
	next()
	f.log.ExpireIfDue()
	f.log.Pump(0, false)
}

func (f *fixture) settle() *fixture {
	for f.pending = append(f.pending, func() {}); len(f.pending) > 0; {
		f.step()
	}
	return f
}

func (f *fixture) add(entry string) journal.Pos {
	return f.log.Commit(append(f.log.Begin(), entry...), true)
}
func (f *fixture) head() { f.log.StartSegment(func() journal.Pos { return f.add("|") }) }

func (f *fixture) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	f.pending = append(f.pending, func() {
		errno, res, err := f.objects.Apply(obj, ops)
		must.NoErr(err, "apply to %v", obj)
		done(errno, res)
	})
}

// Write appends, so it corrupts a journal whose tail was not wiped.
func (f *fixture) Write(off journal.Pos, b []byte) {
	f.pending = append(f.pending, func() {
		for _, p := range journal.Pieces(off, len(b)) {
			id := f.log.location().DataObject(p.Index)
			f.objects[id] = cmp.Or(f.objects[id], &objects.Object{})
			f.objects[id].Data = append(f.objects[id].Data, b[p.Skip:p.Skip+p.Len]...)
		}
		f.log.Written(off, false, func() {})
	})
}

func (f *fixture) OldestDirty() (journal.Pos, bool) { return cmp.Or(f.dirty...), len(f.dirty) > 0 }
func (f *fixture) FlushBefore(pos journal.Pos)      { f.flushBefore = pos }
func (f *fixture) FlushAll() bool                   { return len(f.dirty) > 0 }
func (f *fixture) Expired(journal.Pos)              {}
func (f *fixture) Finish(resume func())             { resume() }
func (f *fixture) Opened(bool)                      { f.head() }

func (f *fixture) Apply(rec journal.Record) error {
	f.applied += string(rec.Data[:1])
	return nil
}

func (f *fixture) mustReplay(t *testing.T, want string) {
	t.Helper()
	copied := objects.Store{}
	for id, o := range f.settle().objects {
		copied[id] = &objects.Object{Data: slices.Clone(o.Data)}
	}
	if next := start(copied, false).settle(); next.applied != want || next.err != nil {
		t.Fatalf("replayed %q, %v; want %q", next.applied, next.err, want)
	}
}

func TestMissingJournalIsAnError(t *testing.T) {
	if f := start(objects.Store{}, false).settle(); f.err == nil || f.log.Writable() {
		t.Error("a journal was created without Config.Create")
	}
}

func TestTornTailIsWiped(t *testing.T) {
	f := created()
	end := f.add("a")
	f.add("b")
	first := f.settle().objects[f.log.location().DataObject(0)]
	first.Data = first.Data[:end+5]
	f = start(f.objects, false).settle()
	f.add("c")
	f.mustReplay(t, "|a|c")
}

// A long journal takes more steps, not longer ones: between them the daemon sends its beacons.
func TestReplayGoesInPieces(t *testing.T) {
	const entries, size = 80, 60 << 10
	f := created()
	for range entries {
		f.add(strings.Repeat("a", size))
	}
	for f = start(f.settle().objects, false); !f.log.Writable(); {
		before := len(f.applied)
		f.step()
		if (len(f.applied)-before-2)*size > 2*chunkBytes {
			t.Fatalf("%d entries in one step", len(f.applied)-before)
		}
	}
	if len(f.applied) != 1+entries {
		t.Errorf("%d entries replayed", len(f.applied))
	}
}

func TestSegmentsExpireOnlyWhenClean(t *testing.T) {
	f := created()
	for _, entry := range []string{"a", "b", "c"} {
		f.dirty = append(f.dirty, f.log.End())
		f.add(entry)
		f.head()
	}
	f.settle().log.Expire()
	f.mustReplay(t, "|a|b|c|")
	if f.flushBefore <= f.dirty[1] || f.flushBefore > f.dirty[2] {
		t.Errorf("asked to flush before %d, entries at %v", f.flushBefore, f.dirty)
	}
	f.dirty = f.dirty[1:]
	f.log.Expire()
	f.mustReplay(t, "|b|c|")
	f.dirty = nil
	f.log.Expire()
	f.mustReplay(t, "|c|")
	drained := false
	f.head()
	f.log.Drain(func() { drained = true })
	f.mustReplay(t, "|")
	if !drained {
		t.Error("the drain did not end")
	}
}

func TestOneLongSegmentExpires(t *testing.T) {
	f := created()
	f.log.cfg.MaxBytes = 10_000
	f.add(strings.Repeat("a", 9000))
	f.head()
	f.settle().log.Expire()
	f.mustReplay(t, "|")
}

func TestEntryLingersUntilItIsAwaited(t *testing.T) {
	f := created()
	pos, ran := f.add("a"), false
	f.log.RepliedEarly(pos)
	f.env.Now = 5
	f.log.Pump(10, false)
	if f.log.InFlight() != 0 || f.env.Timers.Next() != 10 {
		t.Fatalf("%d writes, next tick at %d", f.log.InFlight(), f.env.Timers.Next())
	}
	f.log.WhenDurable(pos, func() { ran = true })
	f.log.Pump(10, false)
	if f.log.InFlight() != 1 || ran {
		t.Fatalf("%d writes, waiter ran: %v", f.log.InFlight(), ran)
	}
	lagged := func(now int64) bool {
		f.env.Now = now
		return f.log.Lagged(1)
	}
	if lagged(105) || !lagged(106) {
		t.Error("lag does not begin after SlowNs")
	}
	f.settle()
	if !ran {
		t.Error("the waiter did not run")
	}
}

func TestObjectsOfAnInterruptedTrimAreRemoved(t *testing.T) {
	f := created()
	for f.log.End() < 2*journal.ObjectBytes {
		f.add(strings.Repeat("a", 60<<10))
	}
	for range 3 {
		f.head()
	}
	f.settle().log.Expire()
	kept := len(f.settle().objects)
	for i := range uint64(2) {
		f.objects[f.log.location().DataObject(i)] = &objects.Object{Data: []byte("left")}
	}
	if next := start(f.objects, false).settle(); len(next.objects) != kept || next.err != nil {
		t.Errorf("%d objects after a restart, %v; want %d", len(next.objects), next.err, kept)
	}
}

// unconfirmed starts a writer on metadata for which an OSD is awaited.
func unconfirmed(store objects.Store) *fixture {
	f := start(store, false)
	f.env.OSDMap = &clustermap.OSDMap{Pools: map[uint32]clustermap.Pool{1: {PGNum: 1}}, OSDs: map[wire.OSDID]clustermap.OSD{0: {}},
		PGs: map[wire.PGID]clustermap.PGConfig{{Pool: 1}: {Former: []clustermap.Former{{Since: 1}}}}}
	f.env.FindAwaitedOSD(1)
	return f.settle()
}

// A revival brings back only the first object here, since the newer history has written to no other.
func TestAWriterOnAnOlderDiskLeavesTheNewerJournalReadable(t *testing.T) {
	f := created()
	f.add("a")
	first := f.log.location().DataObject(0)
	older := slices.Clone(f.settle().objects[first].Data)
	f.add("b")
	newer := f.settle().objects[first].Data

	f.objects[first] = &objects.Object{Data: older}
	f = unconfirmed(f.objects)
	for range 7 { // into the second object, and beyond the usual number of segments
		f.add(strings.Repeat("x", 1<<20))
		f.head()
		f.settle().log.Expire()
	}
	f = unconfirmed(f.settle().objects)
	f.mustReplay(t, "|a|"+strings.Repeat("x|", 7)+"|")

	f.objects[first] = &objects.Object{Data: newer}
	if unrevived := start(f.objects, false).settle(); !errors.Is(unrevived.err, journal.ErrHole) {
		t.Errorf("without a revival, the frames of a later writer give %v", unrevived.err)
	}
	revived := start(f.objects, false)
	revived.log.cfg.Revived = true
	revived.settle()
	if revived.applied != "|ab" || revived.err != nil {
		t.Errorf("replayed %q, %v", revived.applied, revived.err)
	}
}
