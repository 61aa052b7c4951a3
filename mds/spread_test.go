package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/placement"
	"github.com/capstan-fs/capstan/wire"
)

func (u *user) set(dir wire.Ino, name, val string) errno.Code {
	u.rk.t.Helper()
	return errno.Code(u.ask(&wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: name, Xval: []byte(val)}).Errno)
}

// withRanks tells the first n ranks that there are so many; others hear nothing, and do not stop.
func (rk *ranks) withRanks(n uint32) {
	m := rk.fsmap.Clone()
	m.MaxRanks, m.Epoch = n, m.Epoch+1
	rk.fsmap = m
	for i, w := range rk.w {
		if w.deaf = uint32(i) >= n; !w.deaf {
			w.hearMap()
		}
	}
}

// settled lets ephemeral pins do their work.
func (rk *ranks) settled() {
	for range 15 {
		rk.rest()
	}
}

// The directories in one with ceph.dir.pin.distributed are spread over the ranks by their numbers, those that were
// there and those that come; one with a pin of its own stays where that says. With a rank more, few move. Without
// the setting they come home.
func TestDistributedPins(t *testing.T) {
	for name, split := range map[string]int{"whole": 0, "divided": 5} {
		t.Run(name, func(t *testing.T) { distributed(t, split) })
	}
}

// distributed does it with directories that are divided beyond so many names; 0: not.
func distributed(t *testing.T, split int) {
	rk := newRanks(t, 1, 3)
	for _, w := range rk.w {
		if split > 0 {
			w.cfg.DirSplit, w.cfg.DirMerge, w.r.cfg.DirSplit, w.r.cfg.DirMerge = split, 1, split, 1
		}
	}
	rk.withRanks(2)
	u, v := rk.user(), rk.user()
	home := u.mkdir(root, "home")
	var dirs []wire.Ino
	for i := range 6 {
		dirs = append(dirs, u.mkdir(home, fmt.Sprint("old", i)))
		u.create(dirs[i], "f")
	}
	mine := u.mkdir(home, "mine")
	u.pin(mine, 0)
	if e := u.set(home, distributedXattr, "1"); e != ok {
		t.Fatalf("errno %d", e)
	}
	for i := range 6 {
		dirs = append(dirs, v.mkdir(home, fmt.Sprint("new", i)))
	}
	for i := range 4 {
		name := fmt.Sprint("moved", i)
		dirs = append(dirs, u.mkdir(root, name))
		u.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: name, NewDir: home, NewName: name})
	}
	check := func(n uint32) (at []wire.Rank) {
		t.Helper()
		rk.settled()
		for i, d := range dirs {
			at = append(at, rk.owner(d))
			if want := placement.RankFor(d, n); at[i] != want {
				t.Errorf("directory %d is at mds.%d, belongs to mds.%d", i, at[i], want)
			}
		}
		if rk.owner(mine) != 0 {
			t.Errorf("what is pinned to rank 0 is at mds.%d", rk.owner(mine))
		}
		return at
	}
	two := check(2)
	rk.withRanks(3)
	three := check(3)
	moved := 0
	for i := range dirs {
		if two[i] != three[i] {
			moved++
			if three[i] != 2 {
				t.Errorf("directory %d went from mds.%d to mds.%d, not to the new rank", i, two[i], three[i])
			}
		}
	}
	if moved == 0 || moved > len(dirs)*2/3 {
		t.Errorf("%d of %d moved for a third rank", moved, len(dirs))
	}
	if got := u.vxattr(home, distributedXattr); got != "1" {
		t.Errorf("%q", got)
	}
	if x := u.must(&wire.Request{Op: wire.OpGetxattrs, Ino: home}).Target.Xattrs; len(x) > 0 {
		t.Errorf("a client is shown %v", x)
	}
	for i := range 6 {
		if u.lookup(dirs[i], "f") == 0 {
			t.Errorf("old%d/f is gone", i)
		}
	}
	if e := u.set(home, distributedXattr, "0"); e != ok {
		t.Fatalf("errno %d", e)
	}
	rk.settled()
	for i, d := range dirs {
		if rk.owner(d) != 0 {
			t.Errorf("directory %d stays at mds.%d", i, rk.owner(d))
		}
	}
	rk.fsck("in the end")
}

// Of the new directories below one with ceph.dir.pin.random some go to the rank that their number chooses, at any depth; those
// that were there, and what has a pin above it, stay.
func TestRandomPins(t *testing.T) {
	rk := newRanks(t, 1, 2)
	rk.withRanks(2)
	u := rk.user()
	top, old := u.mkdir(root, "top"), wire.Ino(0)
	old = u.mkdir(top, "old")
	deep := u.mkdir(old, "deep")
	held := u.mkdir(top, "held")
	u.pin(held, 0)
	if e := u.set(top, randomXattr, "0.5"); e != ok {
		t.Fatalf("errno %d", e)
	}
	var dirs []wire.Ino
	for i := range 24 {
		dirs = append(dirs, u.mkdir(deep, fmt.Sprint("d", i)))
	}
	still := u.mkdir(held, "x")
	rk.settled()
	away := 0
	for i, d := range dirs {
		want := wire.Rank(0)
		if placement.Drawn(d, []byte("0.5")) {
			want = placement.RankFor(d, 2)
		}
		if got := rk.owner(d); got != want {
			t.Errorf("directory %d is at mds.%d, belongs to mds.%d", i, got, want)
		}
		away += int(want)
	}
	if away < 2 || away > 12 {
		t.Errorf("%d of 24 went away", away)
	}
	for _, d := range []wire.Ino{old, deep, held, still} {
		if rk.owner(d) != 0 {
			t.Errorf("%v is at mds.%d", d, rk.owner(d))
		}
	}
	for val, want := range map[string]errno.Code{"1.5": eDOM, "-1": eDOM, "x": eINVAL, "NaN": eDOM} {
		if e := u.set(top, randomXattr, val); e != want {
			t.Errorf("%q: errno %d", val, e)
		}
	}
	if e := u.set(top, distributedXattr, "0.5"); e != eINVAL {
		t.Errorf("half distributed: errno %d", e)
	}
	rk.fsck("in the end")
}

// A rule is heard at any depth, also by ranks that have directories below: at once when it is set, and until it is taken back.
func TestRandomPinsOverOtherRanks(t *testing.T) {
	rk := newRanks(t, 1, 3)
	rk.withRanks(3)
	u := rk.user()
	top := u.mkdir(root, "top")
	a := u.mkdir(top, "a")
	b := u.mkdir(a, "b")
	for i, d := range []wire.Ino{a, b} {
		if e, _ := rk.handOver(wire.Rank(i), wire.Rank(i+1), d); e != ok {
			t.Fatalf("errno %d", e)
		}
	}
	rk.quiet()
	make := func(name string) (list []wire.Ino) {
		for i := range 9 {
			list = append(list, u.mkdir(b, fmt.Sprint(name, i)))
		}
		return list
	}
	before := make("before")
	if e := u.set(top, randomXattr, "1"); e != ok {
		t.Fatalf("errno %d", e)
	}
	ruled := make("ruled")
	rk.settled()
	if e := u.set(top, randomXattr, "0"); e != ok {
		t.Fatalf("errno %d", e)
	}
	after := make("after")
	rk.settled()
	for i := range before {
		if rk.owner(before[i]) != 2 || rk.owner(after[i]) != 2 {
			t.Errorf("directory %d was made without a rule, before or after it, and went away", i)
		}
		if got, want := rk.owner(ruled[i]), placement.RankFor(ruled[i], 3); got != want {
			t.Errorf("directory %d is at mds.%d, belongs to mds.%d", i, got, want)
		}
	}
	rk.fsck("in the end")
}

// The closest directory with a word decides, as CephFS has it: an ephemeral pin goes before a pin further up, and a pin before an ephemeral one.
// A pin that is taken back leaves the directory to the rule again, and a rule that is removed leaves all to whoever has the names.
func TestTheClosestWordDecides(t *testing.T) {
	rk := newRanks(t, 1, 3)
	rk.withRanks(3)
	u := rk.user()
	at := func(what string, d wire.Ino, want wire.Rank) {
		t.Helper()
		rk.user().must(&wire.Request{Op: wire.OpGetattr, Ino: d, Mask: wire.MaskAll}) // so that it is in the cache
		for _, w := range rk.w {                                                      // owner asks no index, which who has been through three hands needs
			if in := w.r.cache.Inode(d); (in != nil && !in.IsStub()) != (w.cfg.Rank == want) {
				t.Errorf("%s belongs to mds.%d; mds.%d has it: %v", what, want, w.cfg.Rank, in != nil && !in.IsStub())
			}
		}
	}
	set := func(d wire.Ino, name, val string) {
		t.Helper()
		if e := u.set(d, name, val); e != ok {
			t.Fatalf("%s %s: errno %d", name, val, e)
		}
	}
	foo := u.mkdir(root, "foo")
	bar1, bar2 := u.mkdir(foo, "bar1"), u.mkdir(foo, "bar2")
	var baz []wire.Ino
	for i := range 6 {
		baz = append(baz, u.mkdir(bar1, fmt.Sprint("baz", i)))
	}
	u.pin(foo, 1)
	set(bar1, distributedXattr, "1")
	rk.settled()
	for i, d := range baz {
		at(fmt.Sprint("foo/bar1/baz", i), d, placement.RankFor(d, 3))
	}
	at("foo/bar2", bar2, 1)
	at("foo/bar1", bar1, 1)

	home := u.mkdir(root, "home")
	set(home, randomXattr, "1")
	set(home, distributedXattr, "1")
	var anna []wire.Ino
	for i := range 12 {
		anna = append(anna, u.mkdir(home, fmt.Sprint("anna", i)))
		anna = append(anna, u.mkdir(anna[2*i], "below"))
	}
	rk.settled()
	for i, d := range anna {
		at(fmt.Sprint("home/anna, ", i), d, placement.RankFor(anna[i&^1], 3)) // what is below stays with it: distributed is closer than random
	}
	away := (placement.RankFor(anna[0], 3) + 1) % 3
	u.pin(anna[0], int(away))
	rk.settled()
	at("a home with a pin", anna[0], away)
	u.pin(anna[0], -1)
	rk.settled()
	at("a home whose pin was taken back", anna[0], placement.RankFor(anna[0], 3))
	u.must(&wire.Request{Op: wire.OpRmxattr, Ino: home, Xname: randomXattr})
	u.must(&wire.Request{Op: wire.OpRmxattr, Ino: home, Xname: distributedXattr})
	rk.settled()
	for i, d := range anna {
		at(fmt.Sprint("without a rule, ", i), d, 0)
	}
	rk.fsck("in the end")
}

// What ephemeral pins have placed is known as such, at the rank that gave it and at the one that has it; and a rank
// that died before it had placed everything goes on.
func TestEphemeralPinsOutliveARank(t *testing.T) {
	rk := newRanks(t, 1, 2)
	rk.withRanks(2)
	u := rk.user()
	home := u.mkdir(root, "home")
	var dirs []wire.Ino
	for i := range 8 {
		dirs = append(dirs, u.mkdir(home, fmt.Sprint("d", i)))
	}
	u.set(home, distributedXattr, "1")
	rk.rest()
	rk.w[0].crash()
	rk.w[0].until("a successor", func() bool { return !rk.w[0].dead && rk.w[0].r.State() == clustermap.RankActive })
	rk.w[0].step(Event{Kind: Maps, FSMap: rk.fsmap})
	u.lookup(root, "home")
	rk.settled()
	for i, d := range dirs {
		own := rk.owner(d)
		if want := placement.RankFor(d, 2); own != want {
			t.Errorf("directory %d is at mds.%d, belongs to mds.%d", i, own, want)
		}
		if in := rk.w[own].r.cache.Inode(d); in != nil && !rk.w[own].r.placer.Hashed(in) {
			t.Errorf("directory %d does not count as placed", i)
		}
	}
	rk.fsck("in the end")
}

// What another rank is asked for may be lost with the session. It is asked again when there is one, and all others need not wait until then.
func TestPlacingWaitsForNoLostWord(t *testing.T) {
	rk := newRanks(t, 1, 3)
	rk.withRanks(3)
	u := rk.user()
	top := u.mkdir(root, "top")
	if e, _ := rk.handOver(0, 1, u.mkdir(root, "far")); e != ok {
		t.Fatalf("errno %d", e)
	}
	rk.rest()
	lost := 0
	rk.lose = func(m wire.Message) bool {
		_, asks := m.(*wire.MoveDir)
		if asks = asks && lost == 0; asks {
			lost++
		}
		return asks
	}
	w := rk.w[0]
	w.r.placer.ScanAt(root, w.now) // as after a start
	for range 3 {
		w.tick(1e6)
		rk.quiet()
	}
	if lost == 0 || w.r.placer.Current() == 0 {
		t.Fatal("mds.1 was not asked whether a rule has placed /far")
	}
	rk.dial[[2]wire.Rank{0, 1}] = true
	rk.quiet()
	if e := u.set(top, randomXattr, "1"); e != ok {
		t.Fatalf("errno %d", e)
	}
	var dirs []wire.Ino
	for i := range 6 {
		dirs = append(dirs, u.mkdir(top, fmt.Sprint(i)))
	}
	for end := w.now + placement.TimeoutNs/4; w.now < end; rk.quiet() {
		w.tick(1e9)
	}
	for _, d := range dirs {
		if got, want := rk.owner(d), placement.RankFor(d, 3); got != want {
			t.Errorf("%v is at mds.%d, belongs to mds.%d", d, got, want)
		}
	}
}
