package mds

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/wire"
)

// userPart is a part of a directory that another rank has, as a client knows it (client/internal/dentry).
type userPart struct {
	wire.Frag
	at wire.Rank
}

// route is whom a request is sent to, and what it names there.
func (u *user) route(m *wire.Request) (wire.Rank, wire.Ino) {
	var cookie uint64
	switch m.Op {
	case wire.OpLookup, wire.OpCreate, wire.OpMkdir, wire.OpMknod, wire.OpSymlink, wire.OpLink, wire.OpUnlink, wire.OpRmdir, wire.OpRename:
		if m.Name == "." || m.Name == ".." {
			return u.at[m.Ino], m.Ino
		}
		cookie = wire.NameCookie(m.Name)
	case wire.OpReaddir:
		cookie = m.Cookie + 1
	default:
		return u.at[m.Ino], m.Ino
	}
	for _, p := range u.of[m.Ino] {
		if p.Has(cookie) {
			return p.at, p.Ino
		}
	}
	return u.at[m.Ino], m.Ino
}

func (u *user) lose(dir, part wire.Ino) {
	u.of[dir] = slices.DeleteFunc(u.of[dir], func(p userPart) bool { return p.Ino == part })
}

// parted notes what a rank said of all parts of a directory.
func (u *user) parted(dir wire.Ino, told []wire.PartAt) {
	u.of[dir] = nil
	for _, p := range told {
		u.of[dir] = append(u.of[dir], userPart{p.Frag, p.Rank})
	}
}

// redirected notes what a rank said of a directory, or of a part of it that the request named.
func (u *user) redirected(dir, named wire.Ino, far *wire.Redirect) {
	switch {
	case far.Frag != nil:
		u.of[dir] = slices.DeleteFunc(u.of[dir], func(p userPart) bool { return p.From < far.Frag.To && far.Frag.From < p.To })
		u.of[dir] = append(u.of[dir], userPart{*far.Frag, far.Rank})
	case named == dir:
		u.at[dir] = far.Rank
	case far.Rank == u.at[dir]:
		u.lose(dir, named)
	default:
		for i := range u.of[dir] {
			if u.of[dir][i].Ino == named {
				u.of[dir][i].at = far.Rank
			}
		}
	}
}

// part is what u knows of a part; nil: ino is none.
func (u *user) part(dir, ino wire.Ino) *userPart {
	for i := range u.of[dir] {
		if u.of[dir][i].Ino == ino {
			return &u.of[dir][i]
		}
	}
	return nil
}

// spread lets ranks have the names of a directory together, and waits for it; false: some parts stay.
func (rk *ranks) spread(ino wire.Ino, over ...wire.Rank) bool {
	rk.t.Helper()
	end := errno.Code(0)
	own := rk.ownerNow(ino)
	over = append([]wire.Rank{own}, over...)
	for try := range 20 {
		w := rk.w[own]
		w.until("a holder", func() bool { return !w.dead && w.r.State() == clustermap.RankActive })
		life, done := w.r, false
		life.distributor.Start(ino, over, "the test wants it", func(e errno.Code) { end, done = e, true })
		w.until("the parts to go", func() bool { return done || w.r != life || w.dead })
		if done {
			if end != ok {
				rk.t.Logf("some parts stay: errno %d", end)
			}
			return end == ok
		}
		rk.t.Logf("try %d: the rank died", try)
	}
	return false
}

// away counts the parts of a directory that others have than who has the directory.
func (rk *ranks) away(ino wire.Ino) int {
	if in := rk.w[rk.ownerNow(ino)].r.cache.Inode(ino); in != nil && in.Dir() != nil {
		return in.Dir().ForeignFrags()
	}
	return 0
}

// Names of one directory are with three ranks. Who uses it sees one directory: each name is found, listed once, made
// and removed, whoever is asked first, by two users, while ranks die.
func TestADirectoryIsSeveralRanks(t *testing.T) {
	t.Parallel()
	away := 0
	seeds := int64(30)
	if n, err := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS")); err == nil {
		seeds = int64(n)
	}
	for seed := int64(1); seed <= seeds; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { away += playParts(t, seed) })
	}
	if away < 3*int(seeds) {
		t.Errorf("only %d parts were other ranks'", away)
	}
}

func playParts(t *testing.T, seed int64) int {
	rk := newRanks(t, seed, 3)
	defer func() {
		if t.Failed() {
			for _, l := range rk.log[max(0, len(rk.log)-40):] {
				t.Log(l)
			}
		}
	}()
	us := []*user{rk.user(), rk.user()}
	if seed%3 == 0 { // parts come home all the time
		for _, w := range rk.w {
			w.cfg.BalanceNs, w.r.cfg.BalanceNs = 1e6, 1e6
		}
	}
	d := us[0].mkdir(root, "d")
	names := map[string]wire.Ino{}
	for i := range 12 {
		n := fmt.Sprint("f", i)
		names[n] = us[i%2].create(d, n)
	}
	us[1].list(d)
	rk.crash = rk.dieSometimes(40)
	rk.spread(d, 1, 2)
	away := rk.away(d)
	for i := range 60 {
		u, name := us[rk.rng.Intn(2)], fmt.Sprint("f", rk.rng.Intn(24))
		has := func(m *wire.Request, want errno.Code) {
			t.Helper()
			if rep := u.ask(m); rep.Errno != uint32(want) {
				t.Fatalf("step %d: %v %v/%q: errno %d, want %d", i, m.Op, m.Ino, m.Name, rep.Errno, want)
			}
		}
		if seed%3 == 0 && i%8 == 0 {
			rk.w[0].tick(1e6)
		}
		ino, there := names[name]
		switch rk.rng.Intn(8) {
		case 0, 1:
			if there {
				has(&wire.Request{Op: wire.OpMkdir, Ino: d, Name: name, Mode: 0o755}, eEXIST)
			} else {
				names[name] = u.create(d, name)
			}
		case 2:
			if there {
				has(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: name}, ok)
				delete(names, name)
			} else {
				has(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: name}, eNOENT)
			}
		case 3:
			if got := u.lookup(d, name); got != ino {
				t.Fatalf("step %d: lookup of %q: %v, want %v", i, name, got, ino)
			}
		case 4:
			if other := fmt.Sprint("f", rk.rng.Intn(24)); there && names[other] == 0 {
				has(&wire.Request{Op: wire.OpLink, Ino: d, Name: other, Other: ino}, ok)
				names[other] = ino
			}
		case 5:
			got := u.list(d)
			slices.Sort(got)
			if want := slices.Sorted(maps.Keys(names)); !slices.Equal(got, want) {
				t.Fatalf("step %d: it lists %v, and has %v", i, got, want)
			}
		case 6: // by number, of whoever
			if there {
				u.at[ino] = wire.Rank(rk.rng.Intn(3))
				has(&wire.Request{Op: wire.OpGetattr, Ino: ino}, ok)
			}
		case 7:
			m := &wire.Request{Op: wire.OpRename, Ino: d, Name: name, NewDir: d, NewName: fmt.Sprint("f", rk.rng.Intn(24)), RenameFlags: uint32(rk.rng.Intn(3))}
			to := names[m.NewName]
			switch {
			case !there || m.RenameFlags == wire.RenameExchange && to == 0:
				has(m, eNOENT)
			case m.RenameFlags == wire.RenameNoReplace && to != 0:
				has(m, eEXIST)
			default:
				has(m, ok)
				if ino == to {
					continue
				}
				names[m.NewName] = ino
				if delete(names, name); m.RenameFlags == wire.RenameExchange {
					names[name] = to
				}
			}
		}
	}
	rk.crash = nil
	rk.rest()
	rk.fsck("at rest")
	for _, w := range rk.w {
		w.crash()
	}
	rk.fsck("all dead")
	rk.rest()
	for n, ino := range names {
		if got := us[0].lookup(d, n); got != ino {
			t.Fatalf("%q is %v, was %v", n, got, ino)
		}
	}
	if got := us[0].vxattr(root, "ceph.dir.rsubdirs"); got != "2" {
		t.Errorf("%s directories at and below the root", got)
	}
	rk.fsck("in the end")
	return away
}

// dieSometimes lets a rank die at one of n things that happen.
func (rk *ranks) dieSometimes(n int) func(int) bool {
	return func(int) bool {
		w := rk.w[rk.rng.Intn(len(rk.w))]
		if rk.rng.Intn(n) > 0 || w.dead {
			return false
		}
		w.crash()
		return true
	}
}

// Every journal write and every message of a spread is a moment at which one rank or both may die: each name is found by
// whoever is asked, none twice, and fsck finds nothing.
func TestASpreadMayEndAnywhere(t *testing.T) {
	t.Parallel()
	points := playSpread(t, 0, nil)
	if points < 40 {
		t.Fatalf("%d points only", points)
	}
	for n := 1; n <= points; n++ {
		for _, victims := range [][]wire.Rank{{0}, {1}, {0, 1}} {
			t.Run(fmt.Sprintf("point=%d,dead=%v", n, victims), func(t *testing.T) { playSpread(t, n, victims) })
		}
	}
}

// playSpread lets two ranks have a directory together, with victims dying at point n, and returns how many there were.
func playSpread(t *testing.T, n int, victims []wire.Rank) int {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	names := map[string]wire.Ino{}
	for i := range 9 {
		name := fmt.Sprint("f", i)
		names[name] = u.create(d, name)
	}
	sub := u.mkdir(d, "sub")
	names["sub"] = sub
	deep := v.create(sub, "deep")
	v.list(d)
	rk.rest()
	rk.events = 0
	rk.crashAt(n, victims)
	rk.spread(d, 1)
	points := rk.events
	rk.crash = nil
	check := func(when string) {
		t.Helper()
		rk.rest()
		rk.fsck(when)
		if away := rk.away(d); away < 3 {
			t.Errorf("%s: %d parts are another rank's", when, away)
		}
		for _, u := range []*user{u, v} {
			for name, ino := range names {
				if got := u.lookup(d, name); got != ino {
					t.Errorf("%s: %q is %v, was %v", when, name, got, ino)
				}
				for n := range rk.w {
					u.at[ino] = wire.Rank(n)
					u.must(&wire.Request{Op: wire.OpGetattr, Ino: ino})
				}
			}
			if got := u.list(d); len(got) != len(names) {
				t.Errorf("%s: it lists %v", when, got)
			}
			if u.lookup(sub, "deep") != deep {
				t.Errorf("%s: what is deeper is gone", when)
			}
			up := u.must(&wire.Request{Op: wire.OpLookup, Ino: sub, Name: ".."})
			if up.Far == nil && up.Target.Ino != d || up.Far != nil && up.Far.Ino != d {
				t.Errorf("%s: above a directory in it is %+v", when, up)
			}
		}
	}
	check("after it")
	names["new"] = v.create(d, "new")
	for _, w := range rk.w {
		w.crash()
	}
	check("in the next life")
	return points
}

// Who may trust all names of a directory gives that up before a part of it goes, and gets it back when all ranks have their copies.
func TestAPartGoesWhenNobodyTrustsAllNames(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	for i := range 8 {
		u.create(d, fmt.Sprint("f", i))
	}
	v.list(d)
	rk.rest()
	trusts := func(c *client) bool { return c.caps[d] != nil && c.caps[d].Pending&replica.DirCaps != 0 }
	if c := v.c[0]; !trusts(c) {
		t.Fatalf("who has listed it has %v", c.caps[d])
	}
	v.c[0].keeps = d
	done := false
	rk.w[0].r.distributor.Start(d, []wire.Rank{0, 1}, "the test wants it", func(errno.Code) { done = true })
	for range 30 {
		for rk.progress() {
		}
		rk.w[0].tick(10e6)
	}
	if rec := rk.w[0].r.cache.Inode(d).Caps.Get(v.c[0].w.r.sessions.Get(uint64(v.c[0].key)).ID()); done || rk.w[1].r.subtrees.Len() > 0 || rec.Issued&replica.DirCaps == 0 {
		t.Fatalf("it went on: %v, %d parts are at the other rank, the client has %v", done, rk.w[1].r.subtrees.Len(), rec.Issued)
	}
	v.c[0].keeps = 0
	cp := v.c[0].caps[d]
	v.c[0].post(0, &wire.CapUpdate{Ino: d, CapID: cp.ID, Seq: cp.Seq, Mseq: cp.Mseq, Retained: cp.Pending})
	rk.w[0].until("the parts to go", func() bool { return done })
	rk.rest()
	v.list(d)
	u.must(&wire.Request{Op: wire.OpGetattr, Ino: d, Mask: wire.MaskAll, Want: replica.DirCaps})
	rk.rest()
	if !trusts(u.c[0]) || !trusts(v.c[0]) {
		t.Errorf("nobody changes anything, and clients have %v and %v", u.c[0].caps[d], v.c[0].caps[d])
	}
}

// rankParts is a directory of which each rank has parts, as they are to stay.
type rankParts struct {
	dir  wire.Ino
	from []uint64
	at   []wire.Rank
}

func (rk *ranks) oneDirectory(u *user, n int) *rankParts {
	rk.t.Helper()
	p := &rankParts{dir: u.mkdir(root, "d")}
	var others []wire.Rank
	for i := 1; i < n; i++ {
		others = append(others, wire.Rank(i))
	}
	if !rk.spread(p.dir, others...) {
		rk.t.Fatal("it does not go")
	}
	r := rk.w[0].r
	for _, f := range r.cache.Inode(p.dir).Dir().Frags() {
		p.from, p.at = append(p.from, f.Cookie()&^cache.FragCookie), append(p.at, 0)
		if m := r.subtrees.Get(f.Ino()); m != nil {
			p.at[len(p.at)-1] = m.Rank
		}
	}
	return p
}

// rankOf is who has a name.
func (p *rankParts) rankOf(name string) (at wire.Rank) {
	for i, from := range p.from {
		if from <= wire.NameCookie(name) {
			at = p.at[i]
		}
	}
	return at
}

// nameAt is a name like this one that rank n has.
func (p *rankParts) nameAt(n wire.Rank, like string) string {
	name := like
	for i := 0; p.rankOf(name) != n; i++ {
		name = fmt.Sprintf("%s_%d", like, i)
	}
	return name
}

// newPartWorld is a pactWorld whose directories are one.
func newPartWorld(t *testing.T, seed int64, n int) *pactWorld {
	rk := newRanks(t, seed, n)
	w := &pactWorld{rk: rk, u: rk.user(), v: rk.user(), ino: map[string]wire.Ino{}}
	w.parts = rk.oneDirectory(w.u, n)
	w.d = slices.Repeat([]wire.Ino{w.parts.dir}, n)
	return w
}

// Who works all over a directory of several ranks is told once whose its names are, if its build knows that answer.
func TestAllPartsAreTold(t *testing.T) {
	rk := newRanks(t, 1, 3)
	p := rk.oneDirectory(rk.user(), 3)
	names := map[wire.Rank][]string{}
	for i := range 60 {
		n := fmt.Sprint("f", i)
		names[p.rankOf(n)] = append(names[p.rankOf(n)], n)
	}
	for _, u := range []*user{rk.user(), rk.user()} {
		u.lookup(root, "d")
		sent := rk.w[0].r.Counts().Redirects
		for _, of := range names {
			for _, n := range of {
				u.fails(&wire.Request{Op: wire.OpLookup, Ino: p.dir, Name: n}, eNOENT)
			}
		}
		sent = rk.w[0].r.Counts().Redirects - sent
		if knows := u.num%2 == 0; knows && sent != 1 || !knows && sent < 3 {
			t.Errorf("user %d, who knows that answer: %v, was sent on %d times", u.num, knows, sent)
		}
	}
}

// What lies below a part of another rank is below the directory: nothing above it can be moved there, and what is there can be
// pinned, comes back, and is removed.
func TestDirectoriesInPartsOfOtherRanks(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u, v := rk.user(), rk.user()
	top := u.mkdir(root, "top")
	d := u.mkdir(top, "d")
	for i := range 12 {
		u.mkdir(d, fmt.Sprint("s", i))
	}
	if !rk.spread(d, 1, 2) {
		t.Fatal("it does not go")
	}
	for i := range 12 {
		name := fmt.Sprint("s", i)
		s := v.lookup(d, name)
		v.fails(&wire.Request{Op: wire.OpRename, Ino: root, Name: "top", NewDir: s, NewName: "x"}, eINVAL)
		v.fails(&wire.Request{Op: wire.OpRename, Ino: top, Name: "d", NewDir: s, NewName: "x"}, eINVAL)
		v.fails(&wire.Request{Op: wire.OpRename, Ino: d, Name: name, NewDir: s, NewName: "x"}, eINVAL)
		v.create(s, "f")
		for _, to := range []int{i % 3, (i + 1) % 3, -1} {
			if rep := u.pin(s, to); rep.Errno != 0 {
				t.Fatalf("pin of %q to %d: errno %d", name, to, rep.Errno)
			}
			if v.lookup(s, "f") == 0 {
				t.Fatalf("what is in %q is gone", name)
			}
			up := u.must(&wire.Request{Op: wire.OpLookup, Ino: s, Name: ".."})
			if up.Far == nil && up.Target.Ino != d || up.Far != nil && up.Far.Ino != d {
				t.Errorf("above %q is %+v", name, up)
			}
		}
		rk.rest()
	}
	rk.fsck("with all there")
	if got := u.vxattr(root, "ceph.dir.rfiles") + " " + u.vxattr(root, "ceph.dir.rsubdirs"); got != "12 15" {
		t.Errorf("files and directories at and below the root: %s", got)
	}
	for i := range 12 {
		name := fmt.Sprint("s", i)
		v.must(&wire.Request{Op: wire.OpUnlink, Ino: v.lookup(d, name), Name: "f"})
		if u.pin(v.lookup(d, name), i%3); i%2 == 0 {
			u.must(&wire.Request{Op: wire.OpRename, Ino: d, Name: name, NewDir: d, NewName: "m" + name})
			name = "m" + name
		}
		v.must(&wire.Request{Op: wire.OpRmdir, Ino: d, Name: name})
	}
	u.must(&wire.Request{Op: wire.OpRmdir, Ino: top, Name: "d"})
	rk.rest()
	rk.fsck("in the end")
	for _, w := range rk.w {
		if w.r.subtrees.Len() != 0 {
			t.Errorf("mds.%d has %v", w.cfg.Rank, w.r.subtrees.Sorted())
		}
	}
}

// Parts that nobody uses come home, and the directory is whole again; those that have grown are divided where they are; and when
// there are to be fewer ranks all come home, wherever the directory itself is, divided or not.
func TestPartsComeHome(t *testing.T) {
	for _, sc := range []struct {
		name string
		at   int // who has the directory
		then func(rk *ranks, u *user, d wire.Ino, names map[string]wire.Ino)
		end  func(rk *ranks, d wire.Ino) bool
	}{
		{"unused", 0, nil, func(rk *ranks, d wire.Ino) bool {
			in := rk.w[0].r.cache.Inode(d)
			return in != nil && in.Dir() != nil && in.Dir().ForeignFrags() == 0 && len(in.Dir().Frags()) < 4
		}},
		{"grown", 0, func(rk *ranks, u *user, d wire.Ino, names map[string]wire.Ino) {
			for i := range 300 {
				n := fmt.Sprint("g", i)
				names[n] = u.create(d, n)
			}
		}, func(rk *ranks, d wire.Ino) bool {
			for _, w := range rk.w[1:] {
				for _, m := range w.r.subtrees.All {
					if in := w.r.cache.Inode(m.Ino); in == nil || len(in.Dir().Frags()) == 0 || in.Dir().Header.From != 0 {
						return false
					}
				}
			}
			return rk.away(d) > 3
		}},
		{"fewer ranks", 1, func(rk *ranks, u *user, d wire.Ino, names map[string]wire.Ino) {
			for i := range 300 { // its parts are divided
				n := fmt.Sprint("g", i)
				names[n] = u.create(d, n)
			}
			rk.want(1)
		}, func(rk *ranks, d wire.Ino) bool {
			return rk.w[1].r.subtrees.Len()+rk.w[2].r.subtrees.Len() == 0 && rk.w[1].r.Owned()+rk.w[2].r.Owned() == 0
		}},
		{"fewer ranks and parts that do not go at once", 1, func(rk *ranks, u *user, d wire.Ino, names map[string]wire.Ino) {
			for i := range 300 {
				n := fmt.Sprint("g", i)
				names[n] = u.create(d, n)
			}
			for i := range 20 {
				n := fmt.Sprint("s", i)
				names[n] = u.mkdir(d, n)
				u.pin(names[n], i%3) // those that are not the stopping rank's stay where they are
			}
			rk.rest()
			rk.names(12)
			rk.want(2)
		}, func(rk *ranks, d wire.Ino) bool {
			return rk.w[2].r.subtrees.Len() == 0 && rk.w[2].r.Owned() == 0
		}},
	} {
		t.Run(sc.name, func(t *testing.T) {
			rk := newRanks(t, 1, 3)
			for _, w := range rk.w {
				w.cfg.BalanceNs, w.cfg.DirSplit, w.cfg.DirMerge = 1e8, 8, 2
				w.crash()
			}
			rk.rest()
			u := rk.user()
			d := u.mkdir(root, "d")
			names := map[string]wire.Ino{}
			for i := range 6 {
				n := fmt.Sprint("f", i)
				names[n] = u.create(d, n)
			}
			var others []wire.Rank
			if sc.at != 0 {
				u.pin(d, sc.at)
				rk.rest()
			}
			for i := range rk.w {
				if i != sc.at {
					others = append(others, wire.Rank(i))
				}
			}
			if !rk.spread(d, others...) || rk.away(d) == 0 {
				t.Fatal("it does not go")
			}
			if sc.then != nil {
				sc.then(rk, u, d, names)
			}
			rk.w[0].until("the end", func() bool { return sc.end(rk, d) })
			if sc.at == 1 {
				clear(u.at) // as clients do of whom there is not any more
				clear(u.of)
			}
			for n, ino := range names {
				if got := u.lookup(d, n); got != ino {
					t.Errorf("%q is %v, was %v", n, got, ino)
				}
			}
			if got := u.list(d); len(got) != len(names) {
				t.Errorf("it lists %v", got)
			}
			rk.fsck("in the end")
		})
	}
}
