package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// Files with several names, and files whose name is another rank's, go to other ranks when theirs stops, whoever dies
// on the way: they are found under each name, change their names like any other, are counted once, and also when there
// are more ranks again nobody looks for them where they were.
func TestLinkedFilesLeaveARankThatStops(t *testing.T) {
	t.Parallel()
	points := playFilesLeave(t, 0, nil)
	if points < 60 {
		t.Fatalf("%d points only", points)
	}
	for n := 1; n <= points; n++ {
		for i, victims := range [][]wire.Rank{{0}, {1}, {2}, {0, 1}} {
			if testing.Short() && n%4 != i {
				continue
			}
			if t.Run(fmt.Sprintf("point=%d,dead=%v", n, victims), func(t *testing.T) { playFilesLeave(t, n, victims) }); t.Failed() {
				return
			}
		}
	}
}

func playFilesLeave(t *testing.T, n int, victims []wire.Rank) int {
	rk := newRanks(t, int64(n)+1, 3)
	u, v := rk.user(), rk.user()
	a, b := u.mkdir(root, "a"), u.mkdir(root, "b")
	u.pin(a, 1)
	u.pin(b, 2)
	link := func(of, dir wire.Ino, name string) {
		u.must(&wire.Request{Op: wire.OpLink, Ino: dir, Name: name, Other: of})
	}
	twice, far, moved := u.create(a, "twice"), u.create(a, "far"), u.create(a, "moved")
	link(twice, a, "again")
	link(far, b, "far")
	link(far, root, "far")
	u.must(&wire.Request{Op: wire.OpRename, Ino: a, Name: "moved", NewDir: root, NewName: "moved"})
	names := []struct {
		dir  wire.Ino
		name string
		ino  wire.Ino
	}{{a, "twice", twice}, {a, "again", twice}, {a, "far", far}, {b, "far", far}, {root, "far", far}, {root, "moved", moved}}
	rk.rest()
	for _, x := range names {
		v.lookup(x.dir, x.name)
	}
	rk.events, rk.log = 0, nil
	rk.crashAt(n, victims)
	defer func() {
		if t.Failed() {
			for _, l := range rk.log[max(0, len(rk.log)-60):] {
				t.Log(l)
			}
		}
	}()
	rk.want(1)
	rk.w[0].until("the others have stopped", func() bool {
		for _, w := range rk.w[1:] {
			if w.dead || w.r.Owned()+w.r.subtrees.Len() > 0 || w.r.State() != clustermap.RankStopping && w.r.State() != clustermap.RankStopped {
				return false
			}
		}
		return true
	})
	points := rk.events
	rk.crash = nil
	for _, w := range rk.w[1:] {
		if left := w.r.Left(); left != 0 {
			t.Errorf("mds.%d leaves %d inodes", w.cfg.Rank, left)
		}
	}
	rk.fsmap = rk.fsmap.Clone()
	for i := range wire.Rank(2) {
		s := rk.fsmap.Ranks[i+1]
		s.State = clustermap.RankStopped
		rk.fsmap.Ranks[i+1] = s
	}
	rk.w[0].step(Event{Kind: Maps, FSMap: rk.fsmap})
	for _, x := range []*user{u, v} {
		for ino := range x.at {
			x.at[ino] = 0 // as clients do
		}
		for _, y := range names {
			if got := x.lookup(y.dir, y.name); got != y.ino {
				t.Errorf("%v/%s is %v, was %v", y.dir, y.name, got, y.ino)
			}
		}
		if x.at[far] != 0 || x.at[twice] != 0 || x.at[moved] != 0 {
			t.Errorf("files are at mds.%d, mds.%d and mds.%d", x.at[far], x.at[twice], x.at[moved])
		}
	}
	rk.rest()
	if got := u.vxattr(root, "ceph.dir.rfiles"); got != "3" {
		t.Errorf("%s files are counted", got)
	}
	rk.fsck("when they have stopped")
	u.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "moved", NewDir: b, NewName: "moved"})
	u.must(&wire.Request{Op: wire.OpUnlink, Ino: b, Name: "far"})
	if st := v.must(&wire.Request{Op: wire.OpGetattr, Ino: far, Mask: wire.MaskAll}).Target; st.Attr.Nlink != 2 {
		t.Errorf("%d names are left of three", st.Attr.Nlink)
	}
	rk.rest()
	rk.fsck("when names have changed")

	// There are three ranks again: what the names say of the second one was true once.
	rk.fsmap = rk.fsmap.Clone()
	for i := range wire.Rank(2) {
		s := rk.fsmap.Ranks[i+1]
		s.State = clustermap.RankActive
		rk.fsmap.Ranks[i+1] = s
	}
	rk.want(3)
	for _, w := range rk.w[1:] {
		w.crash() // the next life begins
	}
	rk.rest()
	u = rk.user() // the others had sessions with the lives before
	if rep := u.pin(a, 1); rep.Errno != 0 {
		t.Fatalf("pin: errno %d", rep.Errno)
	}
	for _, x := range names[:3] {
		if got := u.lookup(x.dir, x.name); got != x.ino {
			t.Errorf("at the second rank again %s is %v, was %v", x.name, got, x.ino)
		}
	}
	u.must(&wire.Request{Op: wire.OpUnlink, Ino: a, Name: "twice"})
	u.must(&wire.Request{Op: wire.OpRename, Ino: a, Name: "again", NewDir: a, NewName: "twice"})
	rk.rest()
	if u.lookup(a, "twice") != twice || u.vxattr(root, "ceph.dir.rfiles") != "3" {
		t.Error("a file is not under its new name, or not counted once")
	}
	rk.fsck("in the end")
	return points
}
