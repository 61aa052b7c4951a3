package mds

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// die ends all ranks, and nobody comes after them for now.
func (rk *ranks) die() {
	for _, w := range rk.w {
		if !w.dead {
			w.crash()
		}
	}
}

// mend has fsck repair something that harms nobody: the journals of all ranks come into the objects for it.
func (rk *ranks) mend() {
	rk.t.Helper()
	ino := wire.Ino(1<<40 + 1<<30)
	rk.w[0].put(wire.ObjectID{Pool: 1, Name: IndexObjectName(ino)}, IndexKey(ino), EncodeRecord(&IndexRecord{Dir: root, Name: "nobody"}))
	if found, mended := RepairStore(rk.t, rk.w[0].view(), filepath.Join(rk.t.TempDir(), "undo")); !mended || len(found) != 1 {
		rk.t.Fatalf("a stale line of the index, mended %v:\n%s", mended, strings.Join(found, "\n"))
	}
}

// put sets a key of an object; without a value it goes.
func (w *world) put(obj wire.ObjectID, key string, val []byte) {
	op := wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: key, Val: val}}}
	if val == nil {
		op = wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: []string{key}}
	}
	if e, _ := w.apply(obj, []wire.ObjOp{op}); e != 0 {
		w.t.Fatalf("%v: errno %d", obj, e)
	}
}

// hurt changes a name's record behind everybody's back; f returns nil to take the name away.
func (rk *ranks) hurt(dir wire.Ino, name string, f func(*DentryRecord) []byte) {
	rk.t.Helper()
	w, obj := rk.w[0], wire.ObjectID{Pool: 1, Name: DirObjectName(dir)}
	rec, err := DecodeDentry(w.omapValue(obj, DentryKey(name)))
	if err != nil {
		rk.t.Fatalf("%v/%q: %v", dir, name, err)
	}
	w.put(obj, DentryKey(name), f(&rec))
}

func (rk *ranks) image() string {
	var out []string
	for id, o := range rk.w[0].store {
		if !strings.HasPrefix(id.Name, "journal.") {
			out = append(out, fmt.Sprintf("%v %x %v %v", id, o.Data, rk.w[0].xattrs(id), rk.w[0].omap(id)))
		}
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

// A tree of three ranks is damaged where one rank has a directory and another one its name, and elsewhere. The repair finds and mends
// it, can be undone, and the ranks that come then serve everything as it was, each what it had.
func TestRanksGoOnAfterARepair(t *testing.T) {
	unreadable := func(*DentryRecord) []byte { return []byte{1, 2, 3} }
	gone := func(*DentryRecord) []byte { return nil }
	home := func(ino wire.Ino, by wire.Rank) (wire.Ino, string) {
		return wire.LinksDir(by, ShardOf(ino)), StrayName(ino)
	}
	for _, sc := range []struct {
		code string
		do   func(rk *ranks, c *contents, third wire.Ino)
	}{
		{"DENTRY_UNREADABLE", func(rk *ranks, c *contents, _ wire.Ino) { rk.hurt(root, "d", unreadable) }},
		{"DENTRY_UNREADABLE", func(rk *ranks, c *contents, _ wire.Ino) { dir, name := home(c.d, 1); rk.hurt(dir, name, unreadable) }},
		{"INODE_UNNAMED", func(rk *ranks, c *contents, _ wire.Ino) { rk.hurt(root, "d", gone) }},
		{"NAME_DANGLING", func(rk *ranks, c *contents, _ wire.Ino) { dir, name := home(c.d, 1); rk.hurt(dir, name, gone) }},
		{"DIR_ORPHAN", func(rk *ranks, c *contents, third wire.Ino) {
			dir, name := home(third, 2)
			rk.hurt(dir, name, gone)
			rk.hurt(c.sub, "third", gone)
		}},
		{"INODE_TWICE", func(rk *ranks, c *contents, _ wire.Ino) { // also at home under its name, and newer there
			dir, name := home(c.d, 1)
			rk.hurt(dir, name, func(rec *DentryRecord) []byte {
				b := EncodeRecord(rec)
				rec.Hash = HashName("d")
				rec.Inode.Change += 100
				rk.w[0].put(wire.ObjectID{Pool: 1, Name: DirObjectName(root)}, DentryKey("d"), EncodeRecord(rec))
				return b
			})
		}},
		{"LINK_COUNT", func(rk *ranks, c *contents, _ wire.Ino) { // its names are two ranks'
			dir, name := home(c.a, 1)
			rk.hurt(dir, name, func(rec *DentryRecord) []byte { rec.Inode.Nlink = 7; return EncodeRecord(rec) })
		}},
		{"BACK_POINTERS", func(rk *ranks, c *contents, _ wire.Ino) {
			dir, name := home(c.a, 1)
			rk.hurt(dir, name, func(rec *DentryRecord) []byte { rec.Inode.Backs = rec.Inode.Backs[:1]; return EncodeRecord(rec) })
		}},
		{"RSTAT_CHARGE", func(rk *ranks, c *contents, _ wire.Ino) { // what rank 0 counts for rank 1's
			rk.hurt(root, "d", func(rec *DentryRecord) []byte { rec.Nest.RFiles += 5; return EncodeRecord(rec) })
		}},
		{"HEADER_UNREADABLE", func(rk *ranks, c *contents, _ wire.Ino) {
			rk.w[0].apply(wire.ObjectID{Pool: 1, Name: DirObjectName(c.d)}, []wire.ObjOp{{Kind: wire.ObjSetXattr, Key: HeaderXattr, Data: []byte{9}}})
		}},
		{"SYSTEM_DIR_MISSING", func(rk *ranks, c *contents, _ wire.Ino) {
			names, _ := SystemDirs(1)
			rk.hurt(wire.BaseDir(1), names[1], gone)
		}},
	} {
		t.Run(sc.code, func(t *testing.T) {
			rk := newRanks(t, 1, 3)
			u, v := rk.user(), rk.user()
			d := u.mkdir(root, "d")
			c := rk.fill(u, v, d)
			third := u.mkdir(c.sub, "third")
			in := u.create(third, "in")
			u.pin(d, 1)
			u.pin(third, 2)
			u.must(&wire.Request{Op: wire.OpLink, Ino: root, Name: "twin", Other: c.a})
			rk.rest()
			for _, w := range rk.w { // or the subtree roots would report again, and fsck leave their sums to that
				w.step(Event{Kind: Stop})
				w.until("stopped", func() bool { return w.r.State() == clustermap.RankStopped })
			}
			rk.die()
			rk.mend()
			sound := rk.image()
			sc.do(rk, c, third)
			hurt := rk.image()
			if hurt == sound {
				t.Fatal("nothing is damaged")
			}
			undo := filepath.Join(t.TempDir(), "undo")
			found, mended := RepairStore(t, rk.w[0].view(), undo)
			if all := strings.Join(found, "\n"); !mended || !strings.Contains(all, sc.code+" ") {
				t.Fatalf("mended %v:\n%s", mended, all)
			}
			t.Logf("%s", strings.Join(found, "\n"))
			UndoStore(t, rk.w[0].view(), undo)
			if rk.image() != hurt {
				t.Error("undone it is not what it was")
			}
			if _, mended := RepairStore(t, rk.w[0].view(), undo+"2"); !mended {
				t.Error("the second repair leaves something")
			}
			rk.rest() // successors come
			c.check(u, 1)
			if u.lookup(c.sub, "third") != third || u.lookup(third, "in") != in || u.lookup(root, "twin") != c.a {
				t.Error("something is not where it was")
			}
			rk.oneOwner(v, third)
			u.create(third, "more")
			u.pin(third, -1)
			u.pin(d, -1)
			for _, ino := range []wire.Ino{d, c.sub, c.deep, c.h, third} {
				if own := rk.owner(ino); own != 0 {
					t.Errorf("%v is mds.%d's", ino, own)
				}
			}
			rk.rest()
			rk.fsck("in the end")
		})
	}
}

// mendWhenDead has a repair come between two lives of all ranks.
func (rk *ranks) mendWhenDead() {
	die := rk.crash
	rk.crash = func(at int) bool {
		died := die(at)
		if died {
			rk.mend()
		}
		return died
	}
}

// All ranks die at any moment of a hand-over, or of a change that they make together, and a repair comes before their successors: they
// go on from there.
func TestARepairBetweenTwoLivesOfRanks(t *testing.T) {
	t.Parallel()
	every := 4
	if os.Getenv("CAPSTAN_EXPLORE") != "" {
		every = 1
	}
	for i, sc := range handOvers {
		if !sc.full || sc.locked {
			continue
		}
		run := sc.run
		sc.run = func(u *user, d wire.Ino) {
			u.rk.mendWhenDead()
			run(u, d)
		}
		t.Run(sc.name, func(t *testing.T) {
			seed := int64(1 + i%2)
			points := playHandOver(t, sc, seed, 0, nil)
			for n := 1; n <= points; n++ {
				t.Run(fmt.Sprint("point=", n), func(t *testing.T) { playHandOver(t, sc, seed, n, []wire.Rank{0, 1}) })
			}
		})
	}
	for i, sc := range pactScenes {
		run := sc.run
		sc.run = func(w *pactWorld) *wire.Request {
			w.rk.mendWhenDead()
			return run(w)
		}
		t.Run(sc.name, func(t *testing.T) {
			seed := int64(1 + i%2)
			var all []wire.Rank
			for r := range sc.ranks {
				all = append(all, wire.Rank(r))
			}
			points := sc.play(t, seed, false, 0, nil)
			for n := 1 + i%every; n <= points; n += every {
				t.Run(fmt.Sprint("point=", n), func(t *testing.T) { sc.play(t, seed, false, n, all) })
			}
		})
	}
}
