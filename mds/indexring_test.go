package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A directory changes places with the one above it. The index gets to know both, whatever is written otherwise:
// else its lines would lead to each other, and who has neither in his cache would find nothing by their numbers.
func TestDirectoriesThatChangePlacesAreFound(t *testing.T) {
	for _, sc := range []struct {
		name  string
		alone bool // there is one rank at first
		dies  bool // what was renamed is known from the journal
	}{{"renamed", false, false}, {"there are more ranks now", true, false}, {"the rank comes back", false, true}} {
		rk := newRanks(t, 1, 3)
		w, u := rk.w[0], rk.user()
		a := u.mkdir(root, "a")
		b := u.mkdir(a, "b")
		w.r.cache.FlushAll()
		w.collect()
		rk.rest()
		if sc.alone {
			w.step(Event{Kind: Maps, FSMap: ranksMap(1)})
		}
		u.must(&wire.Request{Op: wire.OpRename, Ino: a, Name: "b", NewDir: root, NewName: "b"})
		u.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "a", NewDir: b, NewName: "a"})
		w.r.cache.Flush(w.r.cache.Inode(b).Dir()) // as it happens
		w.collect()
		if sc.dies {
			w.crash()
		} else {
			w.step(Event{Kind: Maps, FSMap: ranksMap(3)})
		}
		rk.rest()
		for _, ino := range []wire.Ino{a, b} {
			u.at[ino] = 2
			if rep := u.ask(&wire.Request{Op: wire.OpGetattr, Ino: ino}); rep.Errno != 0 || u.at[ino] != 0 {
				t.Errorf("%s: who asks rank 2 for %v hears errno %d of rank %d", sc.name, ino, rep.Errno, u.at[ino])
			}
		}
	}
}

// A divided directory becomes whole again, and its fragments go: who asks another rank for what is in it by number
// is sent to the right one all the same.
func TestNamesOfFragmentsThatWentAreFound(t *testing.T) {
	rk := newRanks(t, 2, 3)
	w, u := rk.w[0], rk.user()
	d := u.mkdir(root, "d")
	u.pin(d, 1) // which gives all numbers out
	var files []wire.Ino
	for i := range 20 {
		files = append(files, u.create(d, fmt.Sprint("f", i)))
	}
	rk.rest()
	u.pin(d, -1)
	if rk.rest(); rk.w[1].r.Counts().Splits == 0 {
		t.Fatal("it was not divided")
	}
	for i := range files {
		u.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: fmt.Sprint("f", i)})
		rk.rest()
		for _, ino := range files[i+1:] {
			u.at[ino] = 2
			if rep := u.ask(&wire.Request{Op: wire.OpGetattr, Ino: ino}); rep.Errno != 0 || u.at[ino] != 0 {
				t.Fatalf("%d have gone, and %d fragments: who asks rank 2 for %v hears errno %d of rank %d", i+1, w.r.Counts().Joins, ino, rep.Errno, u.at[ino])
			}
		}
	}
	if w.r.Counts().Joins == 0 {
		t.Fatal("no fragment went")
	}
	rk.fsck("in the end")
}
