package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestIsnapFreezesAllRanks(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	dirs, free := rk.chain(u), u.mkdir(root, "free")
	rk.fsmap = rk.fsmap.Clone()
	rk.fsmap.Epoch++
	delete(rk.fsmap.Ranks, 3) // nobody plays it
	rk.fsmap.Snapshots = true
	for _, w := range rk.w {
		w.step(Event{Kind: Maps, FSMap: rk.fsmap})
	}
	if err := rk.w[0].r.TraceOn(""); err != nil {
		t.Fatal(err)
	}
	rk.lose = func(m wire.Message) bool {
		round, is := m.(*wire.SnapRound)
		return is && round.Phase == wire.SnapSettle
	}
	mksnap := u.c[0].ask(&wire.Request{Op: wire.OpSnapCreate, Snap: &wire.SnapRequest{Dir: dirs[0], Name: "s", Nonce: 1}})
	rk.quiet()
	for i, want := range []string{"lock", "lock", "xlock"} {
		info, err := rk.w[(i+1)%3].r.DumpLocks(dirs[i].String())
		if err != nil || !slices.ContainsFunc(info.Locks, func(l LockInfo) bool { return l.Lock == "isnap" && l.State == want }) {
			t.Errorf("isnap of directory %d is not %s: %+v, %v", i, want, info, err)
		}
	}
	u.create(free, "goes on")
	mkdir := u.c[0].ask(&wire.Request{Op: wire.OpMkdir, Ino: dirs[2], Name: "waits"})
	rk.quiet()
	if why := rk.w[0].r.Why(); !slices.ContainsFunc(why, func(w Wait) bool { return strings.Contains(w.Lock, "isnap") && len(w.On) > 0 }) {
		t.Errorf("no request waits for isnap: %+v", why)
	}
	if trace := fmt.Sprint(rk.w[0].r.TraceRead(1 << 20).Events); !strings.Contains(trace, "isnap") {
		t.Errorf("the trace lacks isnap: %s", trace)
	}
	rk.lose = nil
	if a, b := u.c[0].wait(mkdir), u.c[0].wait(mksnap); a.Errno != 0 || b.Errno != 0 {
		t.Errorf("errno %d of mkdir, %d of mksnap", a.Errno, b.Errno)
	}
}

func TestRestingDirectoriesAreStoredAheadOfASnapshot(t *testing.T) {
	rk := newRanks(t, 1, 1)
	u, w := rk.user(), rk.w[0]
	w.cfg.SegmentBytes, w.cfg.Create = 1<<20, false // so that the journal does not expire
	w.crash()
	w.restart()
	resting, busy := u.mkdir(root, "resting"), u.mkdir(root, "busy")
	u.create(resting, "f")
	dirty := func(dir wire.Ino) bool { return w.r.cache.Inode(dir).Dir().Dirty() }
	work := func(prefix string) {
		for i := range 12 {
			u.create(busy, fmt.Sprint(prefix, i))
			w.tick(1e9)
			rk.quiet()
			if !dirty(busy) {
				t.Fatal("a directory that keeps changing is stored")
			}
		}
	}
	work("a")
	if !dirty(resting) {
		t.Error("it is stored in a cluster without snapshots")
	}
	rk.fsmap = rk.fsmap.Clone()
	rk.fsmap.Epoch++
	rk.fsmap.Snapshots = true
	w.step(Event{Kind: Maps, FSMap: rk.fsmap})
	work("b")
	if dirty(resting) {
		t.Error("it is not stored")
	}
}
