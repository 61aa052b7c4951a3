package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// inject hands a request to the rank at once. The client does not keep it for a replay.
func (c *client) inject(m *wire.Request) wire.Tid {
	c.tid++
	m.Oldest = c.tid
	c.w.step(Event{Kind: FromSession, Session: c.key, Tid: uint64(c.tid), Msg: m, Identity: c.id})
	return c.tid
}

// floodCreates injects n creates, and returns the tid of the last.
func (c *client) floodCreates(dir wire.Ino, n int) wire.Tid {
	for range n {
		c.inject(&wire.Request{Op: wire.OpCreate, Ino: dir, Name: fmt.Sprint(c.key, c.tid), Mode: 0o644})
	}
	return c.tid
}

func TestThrottleHoldsTheFloodAndNotItsNeighbour(t *testing.T) {
	w, flood, other, dir := lastRank(t, 1, 4<<20)
	floodDir, otherDir := flood.mkdir(dir, "flood"), other.mkdir(dir, "other")
	w.rk.rest()
	w.hold = true
	flood.floodCreates(floodDir, 2000)
	answered := len(flood.replies)
	if answered > 1500 {
		t.Fatalf("%d creates of the flood were accepted", answered)
	}
	tid := other.floodCreates(otherDir, 1)
	w.quiet()
	if other.replies[tid] == nil || len(flood.replies) != answered {
		t.Errorf("the neighbour's reply is %v, after %d more creates", other.replies[tid], len(flood.replies)-answered)
	}
	other.floodCreates(otherDir, 2000)
	if j, limit := w.r.Journal(), w.r.requests.MaxBacklog(); uint64(j.End-j.Durable) > uint64(limit+limit/4+1024) {
		t.Errorf("%d bytes are not durable; the limit is %d", j.End-j.Durable, limit)
	}
}

func TestHeldUpdatesRunLightestClientFirstAndFewAtATime(t *testing.T) {
	w, flood, other, dir := lastRank(t, 1, 4<<20)
	floodDir, otherDir := flood.mkdir(dir, "flood"), other.mkdir(dir, "other")
	filler := w.client()
	fillerDir := filler.mkdir(dir, "filler")
	w.rk.rest()
	w.hold = true
	flood.floodCreates(floodDir, 2000)
	filler.floodCreates(fillerDir, 1000) // it uses up the reserve
	tid, before := other.floodCreates(otherDir, 1), len(flood.replies)
	if other.replies[tid] != nil {
		t.Fatal("the neighbour was not held")
	}
	for other.replies[tid] == nil {
		w.endWrite(0)
	}
	if ran := len(flood.replies) - before; ran > 16 {
		t.Errorf("%d held creates of the flood ran up to the neighbour's update", ran)
	}
	w.hold = false
	flood.wait(flood.tid)
}

func TestFullCacheDelaysTheFloodAndNotItsNeighbour(t *testing.T) {
	w, flood, other, dir := lastRank(t, 1, 1<<20)
	floodDir, otherDir := flood.mkdir(dir, "flood"), other.mkdir(dir, "other")
	for w.r.Counts().Crowded == 0 {
		flood.floodCreates(floodDir, 1)
		w.quiet()
	}
	other.floodCreates(otherDir, 1)
	if other.replies[other.tid] == nil || flood.replies[flood.tid] != nil {
		t.Errorf("the neighbour's reply is %v, and the flood's %v", other.replies[other.tid], flood.replies[flood.tid])
	}
}

func TestParkedRequestsAreLimitedAndResumeInSeveralSteps(t *testing.T) {
	w, a, b, dir := lastRank(t, 1, 1<<30)
	file := b.create(dir, "f")
	w.rk.rest()
	woken := w.r.sessions.Get(uint64(a.key))
	doubted := w.r.sessions.Add(wire.Instance{Nonce: 999}, "gone", sessiontable.Reconnecting)
	doubted.LastRenew = w.now - w.r.sessions.Times.Silence() + 1e9 // its quiet period is nearly over
	w.r.sessions.Evict(doubted, "test")
	w.r.sessions.Blocklisted(doubted.Instance, 1)
	for range request.MaxParked + 1 {
		a.inject(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: "missing"})
	}
	if rep := a.replies[a.tid]; rep == nil || rep.Errno != uint32(errno.EBUSY) || len(woken.Parked) != request.MaxParked {
		t.Fatalf("%d requests wait, and the next got %+v", len(woken.Parked), rep)
	}
	if shown := w.r.Why(); len(shown) != requestsShown+1 {
		t.Errorf("%d waits are shown", len(shown))
	}
	w.until("all have run", func() bool { return len(woken.Parked) == 0 })
	b.stat(file)
	if w.mostWork > MaxStepWork {
		t.Errorf("a step did %d units", w.mostWork)
	}
}
