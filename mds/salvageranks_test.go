package mds

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// eraseJournal loses all entries of a rank.
func (w *world) eraseJournal() { w.wreckJournal(0) }

// stillHas fails unless each path leads to its inode. It then uses the whole tree.
func (rk *ranks) stillHas(paths map[string]wire.Ino) {
	rk.t.Helper()
	u := rk.user()
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		at := root
		for name := range strings.SplitSeq(path, "/") {
			if at = u.lookup(at, name); at == 0 {
				break
			}
		}
		if at != paths[path] {
			rk.t.Errorf("%s is %v, want %v", path, at, paths[path])
		}
	}
	rk.useAll()
}

// Each scene damages the flushed tree of newLostTree, in which rank 1 has /d and /o/far, and rank 2
// has /d/sub/third. The tables must follow whatever tree the repair keeps.
func TestSubtreeTablesFollowTheRepairedTree(t *testing.T) {
	dirObject := func(ino wire.Ino) wire.ObjectID { return wire.ObjectID{Pool: 1, Name: DirObjectName(ino)} }
	// outdate gives /d, beside its inode at rank 1, the one that its dentry had before the export.
	outdate := func(x *lostTree, change uint64) {
		x.rk.hurt(wire.LinksDir(1, ShardOf(x.d)), StrayName(x.d), func(rec *DentryRecord) []byte {
			rec.Inode.Change, rec.Inode.Mode = 10, rec.Inode.Mode&^0o777|0o711
			kept := EncodeRecord(rec)
			rec.Hash, rec.Inode.Change, rec.Inode.Mode, rec.Inode.Backs = HashName("d"), change, rec.Inode.Mode|0o777, nil
			x.rk.w[0].put(dirObject(root), DentryKey("d"), EncodeRecord(rec))
			return kept
		})
	}
	for _, sc := range []struct {
		name   string
		erased []wire.Rank
		do     func(x *lostTree) (pathOfD string)
		mode   uint32 // of /d; 0: any
	}{
		{"all tables are lost", []wire.Rank{0, 1, 2}, func(*lostTree) string { return "d" }, 0o755},
		{"the export is lost", []wire.Rank{0}, func(x *lostTree) string { outdate(x, 9); return "d" }, 0o711},
		{"the export is lost at both ranks", []wire.Rank{0, 1}, func(x *lostTree) string { outdate(x, 9); return "d" }, 0o711},
		// The name of /d/sub/third goes to rank 0 with it, so the intact table of rank 2 must change.
		{"the end of an import is lost", []wire.Rank{1}, func(x *lostTree) string { outdate(x, 11); return "d" }, 0o777},
		{"the import is lost", []wire.Rank{0, 1}, func(x *lostTree) string {
			x.lose(wire.LinksDir(1, ShardOf(x.d)), StrayName(x.d))
			return "d"
		}, 0},
		{"the dentry is lost", []wire.Rank{0, 1}, func(x *lostTree) string { x.lose(root, "d"); return "d" }, 0o755},
		{"half of a rename is lost", []wire.Rank{0}, func(x *lostTree) string {
			x.rk.hurt(root, "d", func(rec *DentryRecord) []byte {
				x.rk.w[0].put(dirObject(x.deep), DentryKey("d"), EncodeRecord(rec))
				return EncodeRecord(rec)
			})
			return "d"
		}, 0o755},
		{"subtree roots form a loop", []wire.Rank{0, 1, 2}, func(x *lostTree) string {
			x.misplace(root, "d", x.d)
			return "lost+found/" + StrayName(x.d)
		}, 0o755},
	} {
		t.Run(sc.name, func(t *testing.T) {
			x := newLostTree(t, 1)
			rk, d := x.rk, sc.do(x)
			for _, rank := range sc.erased {
				rk.w[rank].eraseJournal()
			}
			t.Log(rk.w[0].salvage(rk.w[0].view()))
			rk.stillHas(map[string]wire.Ino{d + "/sub/f": x.inSub, d + "/sub/third/f": x.inThird, "o/far/f": x.inFar})
			if mode := rk.user().must(&wire.Request{Op: wire.OpGetattr, Ino: x.d}).Target.Attr.Mode & 0o777; sc.mode != 0 && mode != sc.mode {
				t.Errorf("/d has mode %#o, want %#o", mode, sc.mode)
			}
		})
	}
}

// A repair that stops after the salvage leaves an empty table. A check finds that, and any repair fixes it.
func TestAnInterruptedSalvageIsFinished(t *testing.T) {
	x := newLostTree(t, 1)
	rk := x.rk
	rk.w[1].eraseJournal()
	view, replaced := rk.w[0].view(), false
	view.Do = func(obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult) {
		if replaced {
			return uint32(syscall.EIO), nil
		}
		replaced = ops[0].Kind == wire.ObjRemove // of the old journal
		return rk.w[0].apply(obj, ops)
	}
	if err := TryRepair(view, filepath.Join(t.TempDir(), "undo")); err == nil {
		t.Fatal("the repair was not interrupted")
	}
	found, mended := RepairStore(t, rk.w[0].view(), filepath.Join(t.TempDir(), "undo"))
	if all := strings.Join(found, "\n"); !mended || strings.Count(all, "SUBTREE_TABLE") != 3 {
		t.Fatalf("mended %v:\n%s", mended, all)
	}
	x.check(nil)
}

// The ranks die at each point of a migration, or of a rename that involves all three, and one of them
// loses its journal. The others must not wait for it to tell them the outcome, or believe its answer.
func TestSalvageEndsWhatWasUnderWay(t *testing.T) {
	t.Parallel()
	every := 7 // of the pairs of a point and a rank
	if os.Getenv("CAPSTAN_EXPLORE") != "" {
		every = 1
	}
	for _, sc := range []struct {
		name string
		run  func(x *lostTree, u *user)
	}{
		{"export", func(x *lostTree, u *user) { u.pin(x.o, 2) }},
		{"rename", func(x *lostTree, u *user) {
			u.must(&wire.Request{Op: wire.OpRename, Ino: x.sub, Name: "third", NewDir: x.o, NewName: "third"})
		}},
	} {
		for i, finished := 0, false; !finished; i += every {
			n, lost := 1+i/3, i%3
			t.Run(fmt.Sprintf("%s,point=%d,lost=%d", sc.name, n, lost), func(t *testing.T) {
				x := newLostTree(t, 1)
				rk, u := x.rk, x.rk.user()
				rk.rest()
				rk.dieDuring(n, func() {
					sc.run(x, u)
					rk.rest()
					finished = true
				})
				rk.die()
				rk.w[lost].eraseJournal()
				t.Log(rk.w[0].salvage(rk.w[0].view()))
				seen := rk.useAll()
				for _, ino := range []wire.Ino{x.inDeep, x.inFar, x.inSub, x.inThird} {
					if !slices.Contains(seen, ino) {
						t.Errorf("%v is lost", ino)
					}
				}
			})
			finished = finished || n > 200 // if it fails before it can end
		}
	}
}

// The entry that raised a directory's ctime is lost, but the object of its fragment has the change.
func TestRepairRaisesRctimeToThatOfAFragment(t *testing.T) {
	x := newLostTree(t, 2)
	w, obj := x.rk.w[0], wire.ObjectID{Pool: 1, Name: DirObjectName(x.rk.holder(x.sub, "f"))}
	h, err := DecodeHeaderBytes(w.xattrs(obj)[HeaderXattr])
	if err != nil || h.Of != x.sub {
		t.Fatalf("no fragment: %+v, %v", h, err)
	}
	h.RCtime.Sec += 5
	w.apply(obj, []wire.ObjOp{{Kind: wire.ObjSetXattr, Key: HeaderXattr, Data: EncodeRecord(&h)}})
	found, mended := RepairStore(t, w.view(), filepath.Join(t.TempDir(), "undo"))
	if all := strings.Join(found, "\n"); !mended || !strings.Contains(all, "RSTAT_SUMS "+x.sub.String()) {
		t.Fatalf("mended %v:\n%s", mended, all)
	}
	x.check(nil)
}

// The stray directory's object has the removal of /o/deep, but the entries that emptied it are lost.
func TestRepairKeepsTheEntriesOfARemovedDirectory(t *testing.T) {
	x := newLostTree(t, 1)
	rk := x.rk
	rk.hurt(x.o, "deep", func(rec *DentryRecord) []byte {
		rec.Hash, rec.Inode.Nlink = HashName(StrayName(x.deep)), 0
		rk.w[0].put(wire.ObjectID{Pool: 1, Name: DirObjectName(wire.StrayDir(0, ShardOf(x.deep)))}, DentryKey(StrayName(x.deep)), EncodeRecord(rec))
		return nil
	})
	rk.w[0].eraseJournal()
	t.Log(rk.w[0].salvage(rk.w[0].view()))
	rk.stillHas(map[string]wire.Ino{"lost+found/" + StrayName(x.deep) + "/f": x.inDeep})
}

// Of an entry's move between fragments, only the destination's object has anything. The split goes on.
func TestRepairKeepsANameInOneFragment(t *testing.T) {
	x := newLostTree(t, 2)
	w, obj := x.rk.w[0], wire.ObjectID{Pool: 1, Name: DirObjectName(x.sub)}
	frag := wire.ObjectID{Pool: 1, Name: DirObjectName(x.rk.holder(x.sub, "f"))}
	h, err := DecodeHeaderBytes(w.xattrs(obj)[HeaderXattr])
	if err != nil || frag == obj {
		t.Fatalf("no fragment: %+v, %v", h, err)
	}
	h.From = x.sub
	w.apply(obj, []wire.ObjOp{{Kind: wire.ObjSetXattr, Key: HeaderXattr, Data: EncodeRecord(&h)}})
	w.put(obj, DentryKey("f"), w.omapValue(frag, DentryKey("f")))
	found, mended := RepairStore(t, w.view(), filepath.Join(t.TempDir(), "undo"))
	if !mended || w.omapValue(obj, DentryKey("f")) != nil {
		t.Fatalf("mended %v, or the name is still there twice:\n%s", mended, strings.Join(found, "\n"))
	}
	x.check(nil)
}
