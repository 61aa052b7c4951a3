package mds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/rebalance"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

func (rk *ranks) moveFromFirst(mv migrate.Move) (result errno.Code) {
	rk.t.Helper()
	w, ended := rk.w[0], false
	w.r.migrator.Start(mv, func(e errno.Code) { result, ended = e, true })
	w.step(Event{Kind: Tick})
	w.until("the end of the move", func() bool { return ended })
	return result
}

func TestAHashPinDoesNotTakeBackWhatTheBalancerMoved(t *testing.T) {
	rk := newRanks(t, 1, 2)
	rk.withRanks(2)
	u := rk.user()
	top := u.mkdir(root, "volumes")
	u.set(top, distributedXattr, "1")
	want := map[wire.Ino]wire.Rank{}
	var dirs []wire.Ino
	for i := range 6 {
		dirs = append(dirs, u.mkdir(top, fmt.Sprint("v", i)))
	}
	rk.settled()
	for _, d := range dirs {
		from := rk.ownerNow(d)
		want[d] = 1 - from
		rk.w[from].step(Event{Kind: FromPeer, Rank: rebalance.Leader, Msg: &wire.MoveDir{Ino: d, To: want[d]}})
	}
	rk.settled()
	rk.w[0].r.placer.ScanAt(top, rk.w[0].r.env.Now)
	rk.w[0].step(Event{Kind: Tick})
	rk.settled()
	for d, rank := range want {
		if got := rk.owner(d); got != rank {
			t.Errorf("%v is at mds.%d, want mds.%d", d, got, rank)
		}
	}
	rk.fsck("in the end")
}

func TestTheBalancerMovesALargeTreeInPiecesUntilItsDeadline(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, r := rk.user(), rk.w[0].r
	r.migrator.Config.Entries = 10
	top := u.mkdir(root, "top")
	for i := range 8 {
		d := u.mkdir(top, fmt.Sprint("d", i))
		for j := range 8 {
			u.create(d, fmt.Sprint("f", j))
		}
	}
	mv := migrate.Move{Ino: top, To: 1, Options: migrate.Options{Balancing: true, Deadline: r.env.Now}}
	if e := rk.moveFromFirst(mv); e != errno.ETIME {
		t.Errorf("after its deadline: errno %d", e)
	}
	mv.Deadline += 60e9
	if e := rk.moveFromFirst(mv); e != ok || r.Freezes().Pieces == 0 {
		t.Errorf("errno %d, and %+v", e, r.Freezes())
	}
	rk.rest()
	rk.fsck("in the end")
}

func TestIdleCapsReturnInBulkOrElseByRevokes(t *testing.T) {
	const files = 2 * subtree.MinWindow
	for _, complies := range []bool{true, false} {
		rk := newRanks(t, 1, 2)
		u, w := rk.user(), rk.w[0]
		c, d := u.c[0], u.mkdir(root, "d")
		w.r.sessions.Get(uint64(c.key)).Features |= wire.ClientVacate
		for i := range files {
			u.must(&wire.Request{Op: wire.OpMknod, Ino: d, Name: fmt.Sprint("f", i), Mode: 0o100644})
			if i%4 == 0 {
				u.mkdir(d, fmt.Sprint("d", i))
			}
		}
		rk.rest()
		c.msgs = nil
		before := w.r.caps.Stats().Revokes
		w.r.migrator.Start(migrate.Move{Ino: d, To: 1}, func(errno.Code) {})
		w.step(Event{Kind: Tick})
		isRecall := func(m wire.Message) bool { return m.WireType() == wire.TRecall }
		w.until("the request to release", func() bool { return slices.ContainsFunc(c.msgs, isRecall) })
		for _, ino := range c.msgs[slices.IndexFunc(c.msgs, isRecall)].(*wire.Recall).Vacate.Inos[1:] {
			if complies {
				c.drop(ino)
			}
		}
		w.until("the move", func() bool { return rk.ownerNow(d) == 1 })
		if revokes := w.r.caps.Stats().Revokes - before; (revokes < files/8) != complies {
			t.Errorf("%d revokes; the client has released its caps: %v", revokes, complies)
		}
	}
}

func TestARankCachesWhatItWasGivenForItsMemory(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, importer := rk.user(), rk.w[1]
	top := u.mkdir(root, "top")
	deep := u.mkdir(u.mkdir(u.mkdir(top, "a"), "b"), "c")
	if e := rk.moveFromFirst(migrate.Move{Ino: top, To: 1}); e != ok {
		t.Fatalf("errno %d", e)
	}
	rk.rest()
	before := importer.r.cache.Inode(deep)
	importer.step(Event{Kind: FromPeer, Rank: rebalance.Leader, Msg: &wire.MoveDir{Ino: top, To: 1, Warm: true}})
	rk.settled()
	if after := importer.r.cache.Inode(deep); before != nil || after == nil {
		t.Errorf("the cache had %v, and has %v", before, after)
	}
}

// The freeze budget grows with this delay, so a wrong one switches the budget off.
func TestTheDelayOfARevokeIsMeasuredFromItsStart(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	f := u.create(root, "f")
	rk.rest()
	v.must(&wire.Request{Op: wire.OpSetattr, Ino: f, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600}})
	if delay := rk.w[0].r.migrator.Delay.Ns(); delay <= 0 || delay > 1e6 {
		t.Errorf("a prompt answer gives a delay of %d ns", delay)
	}
}
