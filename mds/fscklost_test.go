package mds

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// lostTree is of three ranks: /o is rank 0's, /o/far rank 1's, /d too, /d/sub/third rank 2's.
type lostTree struct {
	rk                            *ranks
	o, deep, far, d, sub, third   wire.Ino
	inFar, inSub, inThird, inDeep wire.Ino
}

func newLostTree(t *testing.T, seed int64) *lostTree {
	rk := newRanks(t, seed, 3)
	u := rk.user()
	x := &lostTree{rk: rk}
	x.o, x.d = u.mkdir(root, "o"), u.mkdir(root, "d")
	x.deep, x.far = u.mkdir(x.o, "deep"), u.mkdir(x.o, "far")
	x.sub = u.mkdir(x.d, "sub")
	x.third = u.mkdir(x.sub, "third")
	x.inDeep, x.inFar, x.inSub, x.inThird = u.create(x.deep, "f"), u.create(x.far, "f"), u.create(x.sub, "f"), u.create(x.third, "f")
	for i := range 4 { // so that it is divided where directories are
		u.create(x.sub, fmt.Sprint("more", i))
	}
	u.pin(x.far, 1)
	u.pin(x.d, 1)
	u.pin(x.third, 2)
	rk.rest()
	rk.die()
	rk.mend()
	return x
}

// holder is the object that has a name: the directory's, or that of one of its fragments.
func (rk *ranks) holder(dir wire.Ino, name string) wire.Ino {
	rk.t.Helper()
	for id := range rk.w[0].store {
		kind, n, _ := MetaObject(id.Name)
		if kind != MetaDir || rk.w[0].omapValue(id, DentryKey(name)) == nil {
			continue
		}
		if h, err := DecodeHeader([]wire.KV{{Key: HeaderXattr, Val: rk.w[0].xattrs(id)[HeaderXattr]}}); err == nil && (wire.Ino(n) == dir || h.Of == dir) {
			return wire.Ino(n)
		}
	}
	rk.t.Fatalf("nobody has %v/%s", dir, name)
	return 0
}

// lose takes a name away behind everybody's back.
func (x *lostTree) lose(dir wire.Ino, name string) {
	x.rk.t.Helper()
	x.rk.hurt(x.rk.holder(dir, name), name, func(*DentryRecord) []byte { return nil })
}

// misplace has a name be in another directory.
func (x *lostTree) misplace(dir wire.Ino, name string, to wire.Ino) {
	x.rk.t.Helper()
	x.rk.hurt(x.rk.holder(dir, name), name, func(rec *DentryRecord) []byte {
		x.rk.w[0].put(wire.ObjectID{Pool: 1, Name: DirObjectName(to)}, DentryKey(name), EncodeRecord(rec))
		return nil
	})
}

// A directory that lost its place has directories of other ranks in it. It comes to a lost+found of the rank that it was, so that the
// tables of all ranks are still true: everything is served by whom it was, and can be handed over.
func TestWhatLostItsPlaceKeepsItsRank(t *testing.T) {
	t.Parallel()
	for _, sc := range []struct {
		name string
		code string
		do   func(x *lostTree)
		lost []string // where it is in the end, by the tree's names
	}{
		{"an orphan of rank 0", "DIR_ORPHAN", func(x *lostTree) { x.lose(root, "o") }, []string{"o"}},
		{"an orphan of rank 1", "DIR_ORPHAN", func(x *lostTree) { x.lose(x.d, "sub") }, []string{"sub"}},
		{"orphans of both", "DIR_ORPHAN", func(x *lostTree) { x.lose(root, "o"); x.lose(x.d, "sub") }, []string{"o", "sub"}},
		{"an orphan that lost the name, too", "DIR_ORPHAN", func(x *lostTree) { x.lose(x.d, "sub"); x.lose(x.sub, "third") }, []string{"sub"}},
		{"a loop of rank 0", "DIR_LOOP", func(x *lostTree) { x.misplace(root, "o", x.deep) }, []string{"o"}},
		{"a loop of rank 1", "DIR_LOOP", func(x *lostTree) { x.misplace(x.d, "sub", x.sub) }, []string{"sub"}},
		{"a loop over two ranks", "DIR_LOOP", func(x *lostTree) { x.misplace(root, "o", x.far) }, []string{"o"}},
		{"a loop through a name of another rank's directory", "DIR_LOOP", func(x *lostTree) { x.misplace(root, "d", x.sub) }, nil},
	} {
		for seed := int64(1); seed <= 2; seed++ { // the second divides directories
			t.Run(fmt.Sprintf("%s,seed=%d", sc.name, seed), func(t *testing.T) {
				x := newLostTree(t, seed)
				rk := x.rk
				sc.do(x)
				hurt, undo := rk.image(), filepath.Join(t.TempDir(), "undo")
				found, mended := RepairStore(t, rk.w[0].view(), undo)
				if all := strings.Join(found, "\n"); !mended || !strings.Contains(all, sc.code+" ") {
					t.Fatalf("mended %v:\n%s", mended, all)
				}
				UndoStore(t, rk.w[0].view(), undo)
				if rk.image() != hurt {
					t.Error("undone it is not what it was")
				}
				if _, mended := RepairStore(t, rk.w[0].view(), undo+"2"); !mended {
					t.Error("the second repair leaves something")
				}
				if found, _ := RepairStore(t, rk.w[0].view(), undo+"3"); len(found) > 0 {
					t.Errorf("found after the repair:\n%s", strings.Join(found, "\n"))
				}
				x.check(sc.lost)
			})
		}
	}
}

// A directory of rank 1 loses a fragment with a directory of rank 2 in it: the names come back to the directory.
func TestNamesOfALostFragmentComeBack(t *testing.T) {
	x := newLostTree(t, 2)
	rk := x.rk
	part := rk.holder(x.sub, "third")
	if part == x.sub {
		t.Fatal("it is not divided")
	}
	for name, val := range rk.w[0].omap(wire.ObjectID{Pool: 1, Name: DirObjectName(x.sub)}) {
		if rec, err := DecodeDentry(val); err == nil && rec.Ino == part {
			rk.w[0].put(wire.ObjectID{Pool: 1, Name: DirObjectName(x.sub)}, name, nil)
		}
	}
	found, mended := RepairStore(t, rk.w[0].view(), filepath.Join(t.TempDir(), "undo"))
	if all := strings.Join(found, "\n"); !mended || !strings.Contains(all, "DIR_ORPHAN "+part.String()) {
		t.Fatalf("mended %v:\n%s", mended, all)
	}
	x.check(nil)
}

// check has successors come, which serve everything from where it is and hand it over.
func (x *lostTree) check(lost []string) {
	rk, t := x.rk, x.rk.t
	rk.rest()
	u := rk.user()
	at := map[string]wire.Ino{"o": root, "sub": x.d}
	names := map[string]string{"o": "o", "sub": "sub"}
	inos := map[string]wire.Ino{"o": x.o, "sub": x.sub}
	for _, what := range lost {
		at[what], names[what] = u.lookup(at[what], "lost+found"), StrayName(inos[what])
	}
	for _, c := range []struct {
		dir  wire.Ino
		name string
		ino  wire.Ino
		own  wire.Rank
	}{
		{at["o"], names["o"], x.o, 0}, {x.o, "deep", x.deep, 0}, {x.deep, "f", x.inDeep, 0}, {x.o, "far", x.far, 1}, {x.far, "f", x.inFar, 1},
		{root, "d", x.d, 1}, {at["sub"], names["sub"], x.sub, 1}, {x.sub, "f", x.inSub, 1}, {x.sub, "third", x.third, 2}, {x.third, "f", x.inThird, 2},
	} {
		if got := u.lookup(c.dir, c.name); got != c.ino {
			t.Errorf("%v/%s is %v, was %v", c.dir, c.name, got, c.ino)
			continue
		}
		rk.oneOwner(u, c.ino)
		if u.at[c.ino] != c.own {
			t.Errorf("%s is mds.%d's, was mds.%d's", c.name, u.at[c.ino], c.own)
		}
	}
	for _, ino := range []wire.Ino{x.third, x.far, x.d} {
		u.pin(ino, -1)
	}
	rk.rest()
	for _, ino := range []wire.Ino{x.o, x.far, x.d, x.sub, x.third} {
		if own := rk.owner(ino); own != 0 {
			t.Errorf("%v is mds.%d's in the end", ino, own)
		}
	}
	rk.fsck("in the end")
}
