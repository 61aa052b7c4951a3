package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// copyWords counts what ranks say to each other of copies from now on.
func (rk *ranks) copyWords() *int {
	n := new(int)
	rk.lose = func(m wire.Message) bool {
		if l := wire.AsDirLock(m); l != nil && l.Lock == wire.DirLockFile {
			*n++
		}
		return false
	}
	return n
}

// quiet lets everything arrive, and no time pass: sessions would become stale.
func (rk *ranks) quiet() {
	for rk.progress() {
	}
}

// A directory that three ranks have together costs no word between them while nobody changes it, nor while nobody looks at it.
func TestCopiesOfADirectory(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u, v := rk.user(), rk.user()
	p := rk.oneDirectory(u, 3)
	stat := func(x *user, entries int) {
		t.Helper()
		rep := x.must(&wire.Request{Op: wire.OpGetattr, Ino: p.dir, Mask: wire.MaskAll})
		if a := rep.Target.Attr; rep.Target.Valid&wire.MaskFile == 0 || a.Size != uint64(entries) {
			t.Fatalf("%d names, and a stat shows %d (%v)", entries, a.Size, rep.Target.Valid)
		}
	}
	trusts := func(x *user) bool {
		return x.c[0].caps[p.dir] != nil && x.c[0].caps[p.dir].Pending.Has(caps.FileShared)
	}
	names := 0
	for round := range 3 {
		stat(v, names)
		rk.quiet()
		words := rk.copyWords()
		for range 5 {
			stat(u, names)
			stat(v, names)
		}
		if !trusts(u) || !trusts(v) || *words > 0 {
			t.Fatalf("nobody changes anything: clients have %v and %v, and ranks say %d words", u.c[0].caps[p.dir], v.c[0].caps[p.dir], *words)
		}
		first := wire.Rank(round)
		u.create(p.dir, p.nameAt(first, fmt.Sprint("first", round)))
		if names++; trusts(u) || trusts(v) {
			t.Fatalf("mds.%d has changed a name that %v and %v cover", first, u.c[0].caps[p.dir], v.c[0].caps[p.dir])
		}
		rk.quiet()
		*words = 0
		for n := range wire.Rank(3) {
			for i := range 4 {
				u.create(p.dir, p.nameAt(n, fmt.Sprintf("next%d-%d-%d", round, n, i)))
				names++
			}
		}
		if *words > 0 {
			t.Errorf("each makes names of its own, and ranks say %d words", *words)
		}
	}
	stat(v, names)
	for _, w := range rk.w { // whoever begins anew
		w.crash()
		w.until("a holder", func() bool { return !w.dead && w.r.State() == clustermap.RankActive })
		stat(u, names)
		u.create(p.dir, p.nameAt(w.cfg.Rank, fmt.Sprint("after", w.cfg.Rank)))
		names++
		stat(v, names)
	}
	rk.fsck("in the end")
}

// A change of several ranks' names in one directory is made though somebody looks at the directory all the time.
func TestNamesGoFromPartToPartUnderEyes(t *testing.T) {
	rk := newRanks(t, 3, 3)
	u, v := rk.user(), rk.user()
	p := rk.oneDirectory(u, 3)
	at := p.nameAt(0, "a")
	u.create(p.dir, at)
	for i := range 12 {
		v.must(&wire.Request{Op: wire.OpGetattr, Ino: p.dir, Mask: wire.MaskAll})
		to := p.nameAt(wire.Rank(i%3), fmt.Sprint("b", i))
		u.must(&wire.Request{Op: wire.OpRename, Ino: p.dir, Name: at, NewDir: p.dir, NewName: to})
		if at = to; v.lookup(p.dir, at) == 0 {
			t.Fatalf("%q is not there", at)
		}
	}
}

// Names go from one rank's part of a directory to another's without a word to the rank that has the directory, but for the first time after a part
// has changed hands.
func TestNamesGoFromPartToPartWithoutTheDirectorysRank(t *testing.T) {
	rk := newRanks(t, 1, 4)
	u := rk.user()
	p := rk.oneDirectory(u, 4)
	asked := 0
	move := func(from, to wire.Rank) {
		t.Helper()
		a, b := p.nameAt(from, fmt.Sprint("a", from, to)), p.nameAt(to, fmt.Sprint("b", from, to))
		u.create(p.dir, a)
		rk.quiet()
		rk.lose = func(m wire.Message) bool {
			if m, is := m.(*wire.Prepare); is && m.Names[0].Name.At == 0 {
				asked++
			}
			return false
		}
		u.must(&wire.Request{Op: wire.OpRename, Ino: p.dir, Name: a, NewDir: p.dir, NewName: b})
		if rk.lose = nil; u.lookup(p.dir, b) == 0 || u.lookup(p.dir, a) != 0 {
			t.Errorf("%q is not where it should be", b)
		}
	}
	move(1, 2)
	if asked != 1 {
		t.Errorf("the directory's rank was asked %d times at first", asked)
	}
	for _, to := range []wire.Rank{2, 3} {
		if move(1, to); asked != 1 {
			t.Errorf("… and again for a name of mds.%d", to)
		}
	}
	rk.fsck("in the end")
}

// What makes no sense of what another rank says of copies changes nothing.
func TestCopiesHeedNoNonsense(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	var id uint64
	rk.lose = func(m wire.Message) bool {
		if begins(m) {
			id = wire.AsDirLock(m).ID
		}
		return false
	}
	p := rk.oneDirectory(u, 2)
	u.create(p.dir, p.nameAt(1, "a"))
	rk.quiet()
	for _, m := range []wire.Message{
		&wire.Copy{Ino: p.dir, ID: id + 1, State: "excl"}, &wire.Copy{Ino: p.dir, ID: id + 1, Word: 3}, &wire.Copy{Ino: p.dir, ID: id, Word: 200},
		&wire.Copy{Ino: 1 << 50, ID: 1, State: "mix"}, &wire.CopySays{Ino: p.dir, ID: id, Word: 2},
	} {
		rk.w[1].step(Event{Kind: FromPeer, Rank: 0, Msg: m})
	}
	for _, m := range []wire.Message{
		&wire.CopySays{Ino: p.dir, ID: 7, Entries: 99}, &wire.CopySays{Ino: p.dir, ID: id, Word: 250}, &wire.CopySays{Ino: 1 << 50}, &wire.Copy{Ino: p.dir, ID: 1 << 60, State: "mix"},
	} {
		rk.w[0].step(Event{Kind: FromPeer, Rank: 1, Msg: m})
	}
	rk.quiet()
	u.create(p.dir, p.nameAt(1, "b"))
	if rep := u.must(&wire.Request{Op: wire.OpGetattr, Ino: p.dir, Mask: wire.MaskAll}); rep.Target.Attr.Size != 2 {
		t.Errorf("it has %d names, not 2", rep.Target.Attr.Size)
	}
}
