package mds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// lockCoverage is given to every rank that a test starts.
var lockCoverage *locker.Coverage

// TestLockCoverage is `make lock-coverage`. Whole ranks, driven only by messages, must enter exactly
// the rows that are not reserved.
func TestLockCoverage(t *testing.T) {
	lockCoverage = &locker.Coverage{}
	defer func() { lockCoverage = nil }()
	for _, scenario := range []func(*testing.T){
		TestTraces, TestT5StatWhileSeveralWrite, TestT6AppendersTakeTurnsWithTheTrueEnd,
		TestQhASizeOfBeforeATruncationChangesNone, TestCopiesOfADirectory, TestARankKnowsWhatIsAbove,
		TestInestFollowsReaders, TestIdftFollowsFragments, TestSharedWritersAroundATruncate,
		TestStatPausesAWriter, TestRequestsBehindAStatGetTheData, TestIsnapFreezesAllRanks,
	} {
		t.Run("scenario", scenario)
	}
	rows, entered := 0, 0
	for _, table := range locker.Tables() {
		for s, row := range table.Rows {
			n, by := lockCoverage.Entered(table, locker.State(s))
			name, reason := fmt.Sprintf("%-8s %-15s", table.Class, row.Name), table.Reserved(locker.State(s))
			rows++
			switch {
			case n == 0 && reason == "":
				t.Errorf("%s neither entered nor reserved", name)
			case n == 0:
				t.Logf("%s reserved: %s", name, reason)
			case reason != "":
				t.Errorf("%s reserved, but entered by %v", name, by)
			default:
				entered++
				t.Logf("%s %8d  %v", name, n, by)
			}
		}
	}
	t.Logf("%d of %d rows entered", entered, rows)
}

// wantLock checks the state that `capstan locks` shows at each rank; "-" stands for no such lock.
func (rk *ranks) wantLock(ino wire.Ino, lock string, want ...string) {
	rk.t.Helper()
	rk.quiet()
	got := slices.Repeat([]string{"-"}, len(want))
	for n := range want {
		if info, err := rk.w[n].r.DumpLocks(ino.String()); err == nil {
			for _, l := range info.Locks {
				if l.Lock == lock && l.Class == "scatter" {
					got[n] = l.State
				}
			}
		}
	}
	if !slices.Equal(got, want) {
		rk.t.Errorf("%s of %v is %v, want %v", lock, ino, got, want)
	}
}

func TestInestFollowsReaders(t *testing.T) {
	rk := newRanks(t, 1, 4)
	u := rk.user()
	d := rk.chain(u)
	read := func(want string) {
		t.Helper()
		if got := u.vxattr(root, "ceph.dir.rfiles"); got != want {
			t.Errorf("%s files, want %s", got, want)
		}
	}
	rk.wantLock(root, "inest", "lock", "-", "-")
	read("0")
	rk.wantLock(root, "inest", "mix", "mix", "-")

	// A gather that is stuck holds up no create on either side.
	rk.lose = func(m wire.Message) bool {
		l := wire.AsDirLock(m)
		return l != nil && l.Ino == root && l.Op == wire.ReplicaAnswer
	}
	tid := u.c[0].ask(&wire.Request{Op: wire.OpGetvxattr, Ino: root, Xname: "ceph.dir.rfiles"})
	rk.quiet()
	u.create(root, "a")
	u.create(d[0], "b")
	rk.wantLock(root, "inest", "mix>tsyn2", "lock", "-")
	u.c[0].wait(tid)
	rk.lose = nil
	read("2")
	rk.lookAbove()
	rk.wantLock(root, "inest", "lock", "-", "-")
}

func TestIdftFollowsFragments(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	p := rk.oneDirectory(u, 3)
	rename := func(from, to string) {
		u.create(p.dir, from)
		u.must(&wire.Request{Op: wire.OpRename, Ino: p.dir, Name: from, NewDir: p.dir, NewName: to})
	}
	from, to := p.nameAt(1, "a"), p.nameAt(2, "b")
	rk.wantLock(p.dir, "idft", "sync", "-", "-")
	rename(from, to)
	rk.wantLock(p.dir, "idft", "sync", "sync", "-")
	trees := &rk.w[1].r.replicas.FragTrees
	frag := trees.Lookup(p.dir, to)
	if frag.At != 2 {
		t.Fatalf("mds.1 has %q in %+v", to, frag)
	}
	rk.w[2].step(Event{Kind: FromPeer, Rank: 0, Msg: &wire.HandOn{Ino: frag.Ino, To: 0}})
	rk.w[0].until("the fragment is back", func() bool { return rk.w[0].r.subtrees.Get(frag.Ino) == nil })
	rk.wantLock(p.dir, "idft", "mix", "mix", "-")
	rename(from, to)
	rk.wantLock(p.dir, "idft", "sync", "sync", "-")
	if frag := trees.Lookup(p.dir, to); frag.Ino != 0 {
		t.Errorf("mds.1 still has %q in %+v", to, frag)
	}
}

// Two writers continue after a truncate, and the last one left may buffer.
func TestSharedWritersAroundATruncate(t *testing.T) {
	w := newCapWorld(t)
	c1, c2 := w.client("c1"), w.client("c2")
	ino := c1.create("f", wW)
	c2.openFile(ino, wW)
	c1.write(ino, 100)
	c2.must(wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetSize})
	c2.write(ino, 10)
	c2.wants(ino, 0)
	w.pass(2e9)
	if got := c1.caps[ino].bits; !got.Has(caps.FileWr | caps.FileBuffer) {
		t.Errorf("the remaining writer has %v", got)
	}
}
