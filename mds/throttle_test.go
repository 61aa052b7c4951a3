package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/recall"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// lastRank returns the sessions of two users with the last rank, and a directory of that rank.
func lastRank(t *testing.T, n int, cacheBytes int64) (w *world, a, b *client, dir wire.Ino) {
	rk := largeRanks(t, n)
	u, v := rk.user(), rk.user()
	dir, w = u.dirPerRank()[n-1], rk.w[n-1]
	rk.rest()
	w.r.cache.SetLimit(cacheBytes)
	return w, u.c[n-1], v.c[n-1], dir
}

func chmodRequest(ino wire.Ino) *wire.Request {
	return &wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o700}}
}

// updateUntilHeld sends one update after the other until one gets no answer, and returns its tid.
func (c *client) updateUntilHeld(ino wire.Ino, run func()) wire.Tid {
	c.w.t.Helper()
	for range 5000 {
		tid := c.ask(chmodRequest(ino))
		run()
		if c.replies[tid] == nil {
			return tid
		}
	}
	c.w.t.Fatalf("5000 updates were accepted: %+v", c.w.r.Journal())
	return 0
}

func (w *world) mustReportThrottling(why, ownerKind string) {
	w.t.Helper()
	w.tick(request.AdmitWaitNs)
	if got := w.r.Throttling(); len(got) != 1 || !strings.Contains(got[0], why) {
		w.t.Errorf("health says %q, want %q", got, why)
	}
	if !slices.ContainsFunc(w.r.Why(), func(x Wait) bool { return x.Kind == "request" && x.On[0].Kind == ownerKind }) {
		w.t.Errorf("no request waits for a %s: %+v", ownerKind, w.r.Why())
	}
}

func (c *client) mustResume(tid wire.Tid) {
	c.w.t.Helper()
	if e := c.wait(tid).Errno; e != 0 || c.w.r.Counts().Evictions != 0 || len(c.w.r.Throttling()) != 0 {
		c.w.t.Errorf("errno %d, %d evictions, health %q", e, c.w.r.Counts().Evictions, c.w.r.Throttling())
	}
}

func TestUpdatesWaitForAStalledJournal(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		for _, cache := range []int64{1 << 20, 10 << 20} {
			w, a, b, dir := lastRank(t, n, cache)
			file, other := a.create(dir, "file"), a.create(dir, "other")
			w.quiet()
			w.hold = true
			tid := a.updateUntilHeld(file, w.quiet)
			if j := w.r.Journal(); int64(j.End-j.Durable) > cache/32+1024 {
				t.Errorf("%d bytes are not durable with a cache of %d", j.End-j.Durable, cache)
			}
			b.stat(other) // reads go on
			w.mustReportThrottling(request.WaitBacklog, "journal")
			w.hold = false
			a.mustResume(tid)
		}
	})
}

func TestUpdatesWaitForStalledDirfragWrites(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		w, a, _, dir := lastRank(t, n, 1<<20)
		w.r.log.Normal.SegmentBytes = 16 << 10
		file := a.create(dir, "file")
		a.create(dir, "other")
		var stalled []ObjectOp
		run := func() {
			for more := true; more; more = w.progress() {
				stalled, w.ops = append(stalled, w.ops...), nil
			}
		}
		tid := a.updateUntilHeld(file, run)
		if w.r.log.Segments() != 9 {
			t.Errorf("%d segments, want 9", w.r.log.Segments())
		}
		w.mustReportThrottling(request.WaitUntrimmed, "object")
		unlink := a.ask(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: "other"})
		run()
		if a.replies[unlink] == nil {
			t.Error("an unlink, which frees space, waits too")
		}
		w.ops = stalled
		a.mustResume(tid)
	})
}

func TestCompletedSetIsBoundedBehindAWaitingRequest(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		w, a, b, dir := lastRank(t, n, 1<<20)
		file, shared := a.create(dir, "file"), a.create(dir, "shared")
		b.stat(shared)
		b.keeps = shared
		a.ask(chmodRequest(shared))
		tid := a.updateUntilHeld(file, w.quiet)
		if done := w.r.sessions.Get(uint64(a.key)).Done.Len(); done != 2049 {
			t.Errorf("%d completed requests, want one more than the share of 2048", done)
		}
		w.mustReportThrottling(request.WaitCompleted, "request")
		b.drop(shared)
		a.mustResume(tid)
	})
}

// The revoke is queued behind a reply that waits for the journal, so the client cannot answer it.
func TestStalledJournalEvictsNobody(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		for _, answers := range []bool{true, false} {
			w, a, b, dir := lastRank(t, n, 1<<20)
			file, shared := a.create(dir, "file"), a.create(dir, "shared")
			b.stat(shared)
			w.quiet()
			w.hold = true
			if !answers {
				b.keeps = shared
			}
			a.must(chmodRequest(file))
			b.ask(&wire.Request{Op: wire.OpGetattr, Ino: file, Mask: wire.MaskAll})
			w.quiet()
			tid := a.ask(chmodRequest(shared))
			pass := func(seconds uint64) {
				for i := range seconds {
					a.post(0, &wire.Renew{Seq: i})
					b.post(0, &wire.Renew{Seq: i})
					w.quiet()
					w.tick(1e9)
				}
			}
			pass(100)
			if w.r.Counts().Evictions != 0 {
				t.Fatal("a client was evicted while the journal stalled")
			}
			w.hold = false
			pass(22)
			if b.evicted {
				t.Fatal("a client was evicted in the grace period")
			}
			pass(20)
			a.wait(tid)
			if b.evicted == answers {
				t.Errorf("after the stall: answers %v, evicted %v", answers, b.evicted)
			}
		}
	})
}

func TestMissingNamesStayWithinTheCache(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		const cache = 256 << 10
		w, _, b, dir := lastRank(t, n, cache)
		var most int64
		for i := range 5000 {
			b.lookup(dir, fmt.Sprintf("%0200d", i))
			most = max(most, w.r.cache.Used())
			if i%50 == 0 {
				w.tick(recall.IntervalNs)
			}
		}
		if most > cache || len(b.leases) == 0 {
			t.Errorf("the cache took %d of %d bytes; %d leases", most, cache, len(b.leases))
		}
	})
}

func TestMissingNamesAreDroppedDuringAFlush(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		w, a, _, dir := lastRank(t, n, 1<<20)
		a.create(dir, "file")
		w.quiet()
		before := w.r.cache.NumDentries()
		w.r.cache.Flush(w.r.cache.Inode(dir).Dir()) // outside a step, so its write never ends
		for i := range 100 {
			a.fails(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: fmt.Sprint(i)}, eNOENT)
		}
		if grown := w.r.cache.NumDentries() - before; grown != 0 {
			t.Errorf("%d more dentries", grown)
		}
	})
}

// The map still shows the OSDs as up, and the rank has nothing to journal.
func TestClientWhoseFlushStallsIsNotEvicted(t *testing.T) {
	withRanks(t, func(t *testing.T, n int) {
		w, a, b, dir := lastRank(t, n, 1<<20)
		shared := a.create(dir, "shared")
		b.stat(shared)
		w.rk.rest()
		w.hold, b.keeps = true, shared
		tid := a.ask(chmodRequest(shared))
		for i := range uint64(40) {
			a.post(0, &wire.Renew{Seq: i})
			b.post(0, &wire.Renew{Seq: i})
			b.post(0, &wire.CapBusy{Ino: shared})
			w.quiet()
			w.tick(1e9)
		}
		w.hold = false
		b.drop(shared)
		a.mustResume(tid)
	})
}
