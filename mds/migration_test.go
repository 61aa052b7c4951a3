package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

func TestDistributionKeepsADirectorysTimes(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	d := u.mkdir(root, "d")
	for i := range 12 {
		u.create(d, fmt.Sprint(i))
	}
	want := u.must(&wire.Request{Op: wire.OpSetattr, Ino: d, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: wire.Time{Sec: -5}}}).Target.Attr
	for _, others := range [][]wire.Rank{{1, 2}, nil} {
		rk.w[0].tick(1e9)
		if !rk.spread(d, others...) {
			t.Fatalf("the fragments did not go to ranks %v", others)
		}
		rk.rest()
		got := u.must(&wire.Request{Op: wire.OpGetattr, Ino: d, Mask: wire.MaskAll}).Target.Attr
		if got.Mtime != want.Mtime || got.Ctime != want.Ctime {
			t.Errorf("with ranks %v: mtime %v, ctime %v, want %v, %v", others, got.Mtime, got.Ctime, want.Mtime, want.Ctime)
		}
	}
}

// The importer keeps a waiter's place until its request arrives. A cancel must free that place too.
func TestCancelBeforeAMigratedWaiterResumes(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v, w := rk.user(), rk.user(), rk.user()
	d := u.mkdir(root, "d")
	file := rk.fill(u, v, d).h
	ls := rk.lockFile(file, u, v, w)
	importer := rk.w[1].r
	var loading []func() // the imported locks wait for their inodes
	importer.locks.WithinScope = func(_ *sessions.Session, done func(subtree.Place)) func(subtree.Place) {
		return func(p subtree.Place) { loading = append(loading, func() { done(p) }) }
	}
	if rep := u.pin(d, 1); rep.Errno != 0 {
		t.Fatalf("pin: errno %d", rep.Errno)
	}
	rk.rest()
	ls[1].look()
	v.c[1].post(0, &wire.LockCancel{Tid: ls[1].tid, Ino: file, Lock: ls[1].lock})
	v.locks = nil
	rk.rest()
	for _, loaded := range loading {
		loaded()
	}
	rk.w[1].step(Event{Kind: Tick})
	rk.rest()
	if rep := v.c[1].replies[ls[1].tid]; rep == nil || rep.Errno != uint32(eINTR) {
		t.Fatalf("reply to the cancelled request: %+v", rep)
	}
	if waiting := importer.cache.Inode(file).File().Locks.Waiting(false); len(waiting) != 1 {
		t.Fatalf("waiters %v, want only the one that was not cancelled", waiting)
	}
	lockers{ls[0], ls[2]}.serve(rk)
}
