package mds

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// pactWorld is a root with a directory of each rank but 0: d1 of rank 1 and so on; d0 is rank 0's.
type pactWorld struct {
	rk    *ranks
	u, v  *user
	d     []wire.Ino
	ino   map[string]wire.Ino // by the name that it was made under
	below []wire.Ino          // directories that have a file "in"

	parts *rankParts // all are one directory, of which each rank has parts; nil: they are not
}

func newPactWorld(t *testing.T, seed int64, n int) *pactWorld {
	rk := newRanks(t, seed, n)
	w := &pactWorld{rk: rk, u: rk.user(), v: rk.user(), ino: map[string]wire.Ino{}}
	for i := range n {
		d := w.u.mkdir(root, fmt.Sprint("d", i))
		if i > 0 {
			if rep := w.u.pin(d, i); rep.Errno != 0 {
				t.Fatalf("pin: errno %d", rep.Errno)
			}
		}
		w.d = append(w.d, d)
	}
	return w
}

func (w *pactWorld) path(p string) (wire.Ino, string) {
	w.rk.t.Helper()
	d, name, _ := strings.Cut(p, "/")
	if w.parts != nil {
		return w.parts.dir, w.parts.nameAt(wire.Rank(d[1]-'0'), name)
	}
	return w.d[int(d[1]-'0')], name
}

// file makes a file; more paths are further names of it.
func (w *pactWorld) file(p string, more ...string) {
	w.rk.t.Helper()
	d, name := w.path(p)
	w.ino[p] = w.u.create(d, name)
	for _, m := range more {
		w.must(w.link(p, m))
	}
}

func (w *pactWorld) dir(p string) {
	w.rk.t.Helper()
	d, name := w.path(p)
	w.ino[p] = w.u.mkdir(d, name)
}

// tree is dir with a file in it.
func (w *pactWorld) tree(p string) {
	w.rk.t.Helper()
	w.dir(p)
	w.below = append(w.below, w.ino[p])
	w.u.create(w.ino[p], "in")
}

func (w *pactWorld) must(m *wire.Request) { w.rk.t.Helper(); w.u.must(m) }

func (w *pactWorld) link(of, p string) *wire.Request {
	d, name := w.path(p)
	return &wire.Request{Op: wire.OpLink, Ino: d, Name: name, Other: w.ino[of]}
}

func (w *pactWorld) unlink(p string) *wire.Request {
	d, name := w.path(p)
	return &wire.Request{Op: wire.OpUnlink, Ino: d, Name: name}
}

func (w *pactWorld) rename(a, b string, flags uint32) *wire.Request {
	d, name := w.path(a)
	nd, nname := w.path(b)
	return &wire.Request{Op: wire.OpRename, Ino: d, Name: name, NewDir: nd, NewName: nname, RenameFlags: flags}
}

// view is what a user sees from outside: each name with what it leads to and the link count of that.
func (w *pactWorld) view(u *user) string {
	w.rk.t.Helper()
	by := map[wire.Ino]string{}
	for p, ino := range w.ino {
		by[ino] = p
	}
	var out []string
	for i, d := range w.d {
		for _, e := range u.entries(d) {
			if got := u.lookup(d, e.Name); got != e.Ino {
				w.rk.t.Errorf("d%d/%s is %v in the listing and %v when it is looked up", i, e.Name, e.Ino, got)
			}
			if w.parts != nil {
				if w.parts.rankOf(e.Name) != wire.Rank(i) {
					continue
				}
				e.Name, _, _ = strings.Cut(e.Name, "_")
			}
			st := u.must(&wire.Request{Op: wire.OpGetattr, Ino: e.Ino, Mask: wire.MaskAll}).Target
			if st.Attr.Mode&record.ModeType != e.Mode {
				w.rk.t.Errorf("d%d/%s: type %o, in the listing %o", i, e.Name, st.Attr.Mode, e.Mode)
			}
			n := ""
			if e.Mode != record.ModeDir {
				n = fmt.Sprint("×", st.Attr.Nlink)
			}
			out = append(out, fmt.Sprintf("d%d/%s=%s%s", i, e.Name, by[e.Ino], n))
		}
	}
	for _, d := range w.below {
		if u.lookup(d, "in") == 0 {
			w.rk.t.Errorf("the file in %v is gone", d)
		}
		up := u.must(&wire.Request{Op: wire.OpLookup, Ino: d, Name: ".."})
		if up.Far != nil && !slices.Contains(w.d, up.Far.Ino) || up.Far == nil && !slices.Contains(w.d, up.Target.Ino) {
			w.rk.t.Errorf("above %v is %+v", d, up)
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

// pactScene is a change that needs several ranks: what there is before, who asks for what, and what there is then.
type pactScene struct {
	name  string
	ranks int
	make  func(w *pactWorld)
	run   func(w *pactWorld) *wire.Request
	after string
}

var pactScenes = []pactScene{
	{"link", 2, func(w *pactWorld) { w.file("d0/f") }, func(w *pactWorld) *wire.Request { return w.link("d0/f", "d1/g") }, "d0/f=d0/f×2 d1/g=d0/f×2"},
	{"third link", 3, func(w *pactWorld) { w.file("d1/f", "d0/f") }, func(w *pactWorld) *wire.Request { return w.link("d1/f", "d2/f") }, "d0/f=d1/f×3 d1/f=d1/f×3 d2/f=d1/f×3"},
	{"unlink", 2, func(w *pactWorld) { w.file("d1/f", "d0/f") }, func(w *pactWorld) *wire.Request { return w.unlink("d0/f") }, "d1/f=d1/f×1"},
	{"unlink the last name", 2, func(w *pactWorld) { w.file("d0/f", "d1/f"); w.must(w.unlink("d0/f")) }, func(w *pactWorld) *wire.Request { return w.unlink("d1/f") }, ""},
	{"move away", 2, func(w *pactWorld) { w.file("d0/f") }, func(w *pactWorld) *wire.Request { return w.rename("d0/f", "d1/g", 0) }, "d1/g=d0/f×1"},
	{"move down", 2, func(w *pactWorld) { w.file("d1/f") }, func(w *pactWorld) *wire.Request { return w.rename("d1/f", "d0/f", 0) }, "d0/f=d1/f×1"},
	{"move home", 2, func(w *pactWorld) { w.file("d1/f"); w.must(w.rename("d1/f", "d0/f", 0)) }, func(w *pactWorld) *wire.Request { return w.rename("d0/f", "d1/g", 0) }, "d1/g=d1/f×1"},
	{"move what is a third rank's", 3, func(w *pactWorld) { w.file("d2/f"); w.must(w.rename("d2/f", "d1/f", 0)) }, func(w *pactWorld) *wire.Request { return w.rename("d1/f", "d0/g", 0) }, "d0/g=d2/f×1"},
	{"rename within a rank", 2, func(w *pactWorld) { w.file("d1/f", "d0/f") }, func(w *pactWorld) *wire.Request { return w.rename("d0/f", "d0/g", 0) }, "d0/g=d1/f×2 d1/f=d1/f×2"},
	{"replace", 2, func(w *pactWorld) { w.file("d0/f"); w.file("d1/g") }, func(w *pactWorld) *wire.Request { return w.rename("d0/f", "d1/g", 0) }, "d1/g=d0/f×1"},
	{"replace one of two names, four ranks", 4, func(w *pactWorld) { w.file("d2/f"); w.must(w.rename("d2/f", "d0/f", 0)); w.file("d3/h", "d1/g") },
		func(w *pactWorld) *wire.Request { return w.rename("d0/f", "d1/g", 0) }, "d1/g=d2/f×1 d3/h=d3/h×1"},
	{"exchange", 2, func(w *pactWorld) { w.file("d0/f"); w.file("d1/g", "d0/h") }, func(w *pactWorld) *wire.Request { return w.rename("d0/f", "d1/g", wire.RenameExchange) },
		"d0/f=d1/g×2 d0/h=d1/g×2 d1/g=d0/f×1"},
	{"move a directory away", 2, func(w *pactWorld) { w.tree("d0/s") }, func(w *pactWorld) *wire.Request { return w.rename("d0/s", "d1/t", 0) }, "d1/t=d0/s"},
	{"move a directory home", 3, func(w *pactWorld) { w.tree("d1/s"); w.must(w.rename("d1/s", "d2/s", 0)) }, func(w *pactWorld) *wire.Request { return w.rename("d2/s", "d1/t", 0) }, "d1/t=d1/s"},
	{"move a third rank's directory", 3, func(w *pactWorld) { w.tree("d2/s"); w.must(w.rename("d2/s", "d1/s", 0)) }, func(w *pactWorld) *wire.Request { return w.rename("d1/s", "d0/t", 0) }, "d0/t=d2/s"},
	{"rename a bound", 2, func(w *pactWorld) { w.tree("d1/s"); w.must(w.rename("d1/s", "d0/s", 0)) }, func(w *pactWorld) *wire.Request { return w.rename("d0/s", "d0/t", 0) }, "d0/t=d1/s"},
	{"replace an empty directory, four ranks", 4, func(w *pactWorld) {
		w.tree("d2/s")
		w.must(w.rename("d2/s", "d0/s", 0))
		w.dir("d3/e")
		w.must(w.rename("d3/e", "d1/e", 0))
	}, func(w *pactWorld) *wire.Request { return w.rename("d0/s", "d1/e", 0) }, "d1/e=d2/s"},
	{"remove a subtree root", 2, func(w *pactWorld) {
		w.dir("d1/e")
		w.must(w.rename("d1/e", "d0/e", 0))
	}, func(w *pactWorld) *wire.Request {
		m := w.unlink("d0/e")
		m.Op = wire.OpRmdir
		return m
	}, ""},
	{"exchange a directory and a file", 2, func(w *pactWorld) { w.tree("d0/s"); w.file("d1/f") }, func(w *pactWorld) *wire.Request { return w.rename("d0/s", "d1/f", wire.RenameExchange) },
		"d0/s=d1/f×1 d1/f=d0/s"},
}

// play runs a scene with victims dying at point n, and returns how many points there were.
func (sc *pactScene) play(t *testing.T, seed int64, one bool, n int, victims []wire.Rank) int {
	world := newPactWorld
	if one {
		world = newPartWorld
	}
	w := world(t, seed, sc.ranks)
	rk := w.rk
	sc.make(w)
	if seed%2 == 0 { // somebody else looks at it all, and the journals have gone on
		w.view(w.v)
		for i := range 10 {
			for _, d := range w.d {
				w.u.create(d, fmt.Sprint("x", i))
				w.must(&wire.Request{Op: wire.OpUnlink, Ino: d, Name: fmt.Sprint("x", i)})
			}
		}
	}
	rk.rest()
	rk.events, rk.log = 0, nil
	rk.crash = func(at int) bool {
		if at != n {
			return false
		}
		for _, x := range victims {
			rk.w[x].crash()
		}
		return true
	}
	defer func() {
		if t.Failed() {
			for _, l := range rk.log {
				t.Log(l)
			}
		}
	}()
	m := sc.run(w)
	if rep := w.u.ask(m); rep.Errno != 0 || rep.Early {
		t.Fatalf("errno %d, early %v", rep.Errno, rep.Early)
	}
	if got := w.view(w.v); got != sc.after {
		t.Errorf("there is %s\nnot %s", got, sc.after)
	}
	rk.rest()
	points := rk.events
	rk.crash = nil
	w.sound("after it")
	for _, x := range rk.w { // what one life knows the next one must
		x.crash()
	}
	rk.rest()
	if got := w.view(w.u); got != sc.after {
		t.Errorf("after a restart there is %s\nnot %s", got, sc.after)
	}
	w.sound("in the end")
	return points
}

// sound looks whether anything is left of a pact, and has fsck judge the rest.
func (w *pactWorld) sound(when string) {
	rk := w.rk
	rk.t.Helper()
	rk.rest()
	for _, x := range rk.w {
		r := x.r
		if r.txns.Len() != 0 {
			rk.t.Errorf("%s: mds.%d has %d pacts, %d parts, %d decisions", when, x.cfg.Rank, r.txns.Voting(), len(r.txns.Parts()), r.txns.Coordinator.Len())
		}
	}
	rk.fsck(when)
}

// Every journal write and every message of a change that several ranks make together is a moment at which any
// of them may die, or two: it is answered in the end, has happened once, everywhere, and nothing is left of it.
func TestRanksChangeNamesTogether(t *testing.T) { playPacts(t, false) }

// The same with all names in one directory, of which each rank has a part.
func TestRanksChangeNamesOfOneDirectoryTogether(t *testing.T) { playPacts(t, true) }

func playPacts(t *testing.T, one bool) {
	t.Parallel()
	for _, sc := range pactScenes {
		t.Run(strings.ReplaceAll(sc.name, " ", "_"), func(t *testing.T) {
			seeds, all := int64(1), false
			if n, err := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS")); err == nil {
				seeds, all = int64(n), true
			}
			for seed := int64(1); seed <= seeds; seed++ {
				points := sc.play(t, seed, one, 0, nil)
				if points < 4 {
					t.Fatalf("%d points only", points)
				}
				for n := 1; n <= points; n++ {
					list := deaths(sc.ranks)
					if !all { // one of them at each point: two minutes otherwise
						list = list[n%len(list):][:1]
					}
					for _, victims := range list {
						t.Run(fmt.Sprintf("seed=%d,point=%d,dead=%v", seed, n, victims), func(t *testing.T) { sc.play(t, seed, one, n, victims) })
					}
				}
			}
		})
	}
}

// deaths are the ranks that die together: each alone, and each two.
func deaths(n int) (out [][]wire.Rank) {
	for i := range wire.Rank(n) {
		out = append(out, []wire.Rank{i})
		for j := range i {
			out = append(out, []wire.Rank{j, i})
		}
	}
	return out
}
