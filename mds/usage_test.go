package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/wire"
)

// rowsOf returns the counts of a window by "uid path".
func rowsOf(w usage.Window) map[string]usage.Counts {
	rows := map[string]usage.Counts{}
	for _, a := range w.Actors {
		for _, row := range a.Rows {
			rows[fmt.Sprint(a.UID, " ", row.Path)] = row.Counts
		}
	}
	return rows
}

func flockOf(ino wire.Ino, uid uint32, typ wire.LockType) *wire.Request {
	return &wire.Request{Op: wire.OpSetlk, Ino: ino, UID: uid, Lock: wire.FileLock{Type: typ, Flock: true, Owner: 1, Wait: typ != wire.LockUnlock}}
}

func TestUsageChargesRequestsAndReports(t *testing.T) {
	w := newWorld(t, 2) // it splits directories
	a := w.client()
	dir := a.mkdir(a.mkdir(root, "scratch"), "job")
	watch := w.r.WatchUsage()
	var file wire.Ino
	for i := range 20 {
		file = a.must(&wire.Request{Op: wire.OpCreate, Ino: dir, Name: fmt.Sprint("f", i), Mode: 0o644, UID: 7}).Target.Ino
	}
	a.must(&wire.Request{Op: wire.OpGetattr, Ino: file, UID: 8})
	gone := a.mkdir(root, "gone")
	a.lookup(gone, "x")
	a.must(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "gone"})
	watch.Cut()
	a.post(0, &wire.UsageReport{Rows: []wire.UsageRow{
		{UID: 7, Dir: dir, WriteBytes: 100},
		{UID: 8, Dir: 1 << 50, File: file, ReadBytes: 5},
		{UID: 9, Dir: 1 << 50, File: 1 << 50, ReadBytes: 6},
	}})
	a.lookup(dir, "next window")
	window := watch.Take()
	want := map[string]usage.Counts{"7 /scratch/job": {Ops: 20, WriteBytes: 100}, "8 /scratch/job": {Ops: 1, ReadBytes: 5},
		"9 ": {ReadBytes: 6}, "0 /": {Ops: 2}, "0 /gone": {Ops: 1}}
	got := rowsOf(window)
	for key, counts := range got {
		counts.Waits, counts.WaitNs = 0, 0
		got[key] = counts
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v", got)
	}
	if window.OldClients != 1 || len(watch.Reporters()) != 0 {
		t.Errorf("a client without the feature is asked, or is not among the %d old ones", window.OldClients)
	}
}

func TestUsageShowsAWaitInEachWindowThatItLasts(t *testing.T) {
	w := newWorld(t, 1)
	a, b := w.client(), w.client()
	file := a.create(root, "f")
	a.must(flockOf(file, 1, wire.LockWrite))
	watch := w.r.WatchUsage()
	waiting := b.ask(flockOf(file, 2, wire.LockWrite))
	w.quiet()
	for i, want := range []usage.Counts{{Waits: 1}, {}, {Ops: 1}} {
		w.tick(1e9)
		if want.Ops == 1 {
			a.must(flockOf(file, 1, wire.LockUnlock))
			b.wait(waiting)
			w.tick(1e9)
		}
		watch.Cut()
		got := rowsOf(watch.Take())["2 /"]
		want.WaitNs = got.WaitNs
		if got != want || got.WaitNs/1e8 != 10 {
			t.Errorf("window %d: %+v", i, got)
		}
	}
}

func TestWatchingChangesNoEffect(t *testing.T) {
	run := func(watched bool) []string {
		w := newWorld(t, 4)
		w.keep = true
		a, b := w.client(), w.client()
		var watch *UsageWatch
		if watched {
			watch = w.r.WatchUsage()
		}
		for i := range 30 {
			dir := a.mkdir(root, fmt.Sprint("d", i))
			b.list(dir)
			file := a.create(dir, "f")
			a.post(0, &wire.UsageReport{Rows: []wire.UsageRow{{Dir: dir, File: file, IOs: 1}}})
			b.stat(file)
			b.must(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: "f"})
			if watched {
				w.r.LongWaits()
				watch.Cut()
				if len(watch.Take().Actors) != 2 {
					t.Fatal("the watch has missed a client")
				}
			}
		}
		w.quiet()
		return w.trace
	}
	if !slices.Equal(run(false), run(true)) {
		t.Error("the effects differ")
	}
}

func TestLongWaitsAreTheOldestOfWhy(t *testing.T) {
	w := newWorld(t, 1)
	a := w.client()
	file := a.create(root, "f")
	a.must(flockOf(file, 0, wire.LockWrite))
	for range 2 * maxLongWaits {
		w.client().ask(flockOf(file, 0, wire.LockWrite))
		w.quiet()
	}
	if list := w.r.LongWaits(); len(list) != 0 {
		t.Errorf("short waits are listed: %+v", list)
	}
	w.tick(longWaitNs)
	long, all := w.r.LongWaits(), w.r.Why()
	if len(long) != maxLongWaits || fmt.Sprint(long) != fmt.Sprint(all[:maxLongWaits]) || !strings.Contains(long[0].For[0], "holds it") {
		t.Errorf("%d of %d waits: %+v", len(long), len(all), long)
	}
}

// BenchmarkWatchedCreate is BenchmarkCreate while `capstan top` runs.
func BenchmarkWatchedCreate(b *testing.B) {
	br := newBench(b)
	br.r.WatchUsage()
	names := make([]string, b.N)
	for i := range names {
		names[i] = fmt.Sprintf("file-%d", i)
	}
	var m wire.Request
	b.ReportAllocs()
	b.ResetTimer()
	for _, name := range names {
		m = wire.Request{Op: wire.OpCreate, Ino: wire.RootIno, Name: name, Mode: 0o644, OpenFlags: oEXCL, Want: caps.FileWr | caps.FileRd}
		br.do(&m)
	}
}

func TestARedirectedRequestCountsOnce(t *testing.T) {
	rk := newRanks(t, 1, 2)
	owner := rk.user()
	dir := owner.mkdir(root, "d")
	owner.pin(dir, 1)
	rk.rest()
	watches := []*UsageWatch{rk.w[0].r.WatchUsage(), rk.w[1].r.WatchUsage()}
	redirects := rk.w[0].r.Counts().Redirects
	rk.user().create(dir, "f")
	if rk.w[0].r.Counts().Redirects == redirects {
		t.Fatal("the request was not redirected")
	}
	for rank, want := range []string{"map[]", "map[0 /d:{1 0 0 0 0 0}]"} {
		watches[rank].Cut()
		if got := fmt.Sprint(rowsOf(watches[rank].Take())); got != want {
			t.Errorf("rank %d: %s", rank, got)
		}
	}
}
