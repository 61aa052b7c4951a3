package mds

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/wire"
)

// mustKnowAbove: whatever replica may be read says what is so, at the rank that has the directory.
func (rk *ranks) mustKnowAbove() {
	rk.t.Helper()
	for _, w := range rk.w {
		if w.dead || w.r.State() != clustermap.RankActive {
			continue
		}
		for _, c := range w.r.Replicas() {
			of := rk.w[c.Rank]
			if !c.Readable || of.dead || of.r.State() != clustermap.RankActive || c.Of != of.cfg.Instance {
				continue // a life before has given it: the next one's session ends it
			}
			is := of.r.KnownAs(c.Ino)
			if is == nil && c.Is.Up == 0 {
				continue // removed, as it says
			}
			if is == nil {
				rk.t.Fatalf("mds.%d has a readable replica of %v, which mds.%d has not", w.cfg.Rank, c.Ino, c.Rank)
			}
			if is.At = c.Is.At; !reflect.DeepEqual(*is, c.Is) {
				rk.t.Fatalf("mds.%d reads of %v: %+v, and it is %+v at mds.%d %v\n%s", w.cfg.Rank, c.Ino, c.Is, *is, c.Rank, rk.mail, strings.Join(rk.log, "\n"))
			}
		}
	}
}

// subtrees are the paths of what a rank has.
func (rk *ranks) subtrees(n wire.Rank) (list []string) {
	for _, s := range rk.w[n].r.Subtrees() {
		list = append(list, s.Path)
	}
	slices.Sort(list)
	return list
}

// lookAbove gives the ranks time to find out what is above what they have.
func (rk *ranks) lookAbove() {
	for range 5 {
		for _, w := range rk.w {
			w.tick(2 * replica.RetryNs)
		}
		rk.quiet()
	}
}

// knownAs: if a rank was given directory ino, it knows that this is its path, and the whole way up.
func (rk *ranks) knownAs(ino wire.Ino, path string) {
	rk.t.Helper()
	for n, w := range rk.w {
		m := w.r.subtrees.Get(ino)
		if m == nil || m.State != record.Imported {
			continue
		}
		if got := w.r.replicas.Ancestors.RowPath(m); got != path {
			rk.t.Errorf("mds.%d has %v as %s, which is %s", n, ino, got, path)
		}
		if lost := w.r.Lost(); len(lost) > 0 {
			rk.t.Errorf("mds.%d does not know what is above %v: %+v", n, lost, w.r.Replicas())
		}
	}
}

// What is above a directory was its rank's own, and goes to another: then it is discovered like any other.
func TestWhatWasOursIsDiscovered(t *testing.T) {
	for _, to := range []int{2, -1} { // a directory that was given to the rank, and one that it has because of the root
		rk := newRanks(t, 1, 3)
		u := rk.user()
		a := u.mkdir(root, "a")
		b := u.mkdir(a, "b")
		c := u.mkdir(u.mkdir(b, "x"), "c")
		d := u.mkdir(c, "d")
		end := max(to, 0) // the rank that has d, and had b
		if to > 0 {
			u.pin(b, to)
		}
		u.pin(c, 1)
		u.pin(d, end)
		rk.lookAbove()
		u.pin(b, 2-end)
		u.must(&wire.Request{Op: wire.OpRename, Ino: a, Name: "b", NewDir: root, NewName: "y"})
		rk.rest()
		rk.lookAbove()
		rk.knownAs(d, "/y/x/c/d")
	}
}

// A rank may hear of another one's new life from that itself, before its map says so. What it gives that life is not taken for the old one's.
func TestReplicasOfALifeThatTheMapDoesNotHave(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	a := u.mkdir(root, "a")
	u.pin(u.mkdir(a, "b"), 1)
	rk.lookAbove()
	w := rk.w[0]
	next := w.r.env.Holder(1)
	next.Nonce++
	w.step(Event{Kind: FromPeer, Rank: 1, Instance: next, Msg: &wire.Discover{Ino: a, Ask: 1 << 62}})
	rk.held(1, next)
	w.hearMap()
	if p := w.r.replicas.Ancestors.Lock(w.r.cache.Inode(a)); p == nil || len(p.Object().Replicas()) != 1 {
		t.Errorf("mds.1 was given a replica of /a, and mds.0 has forgotten: %+v", p)
	}
}

// A rank knows where its directories are, whatever other ranks do above them.
func TestARankKnowsWhatIsAbove(t *testing.T) {
	t.Run("outer pin first", func(t *testing.T) { followAncestors(t, 1, 2) })
	t.Run("inner pin first", func(t *testing.T) { followAncestors(t, 2, 1) })
}

func followAncestors(t *testing.T, pinOrder ...int) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	a := u.mkdir(root, "a")
	b := u.mkdir(a, "b")
	c := u.mkdir(b, "c")
	d := u.mkdir(c, "d")
	dirOf := map[int]wire.Ino{1: b, 2: d}
	for _, rank := range pinOrder {
		if rep := u.pin(dirOf[rank], rank); rep.Errno != 0 {
			t.Fatalf("pin: errno %d", rep.Errno)
		}
	}
	rk.lookAbove() // a discovery that meets an import in progress is repeated after RetryNs
	is := func(path string) {
		t.Helper()
		rk.mustKnowAbove()
		rk.quiet()
		rk.mustKnowAbove()
		if got := rk.subtrees(2); len(got) != 1 || got[0] != path {
			t.Errorf("mds.2 has %v, which is %s", got, path)
		}
	}
	is("/a/b/c/d")
	if n := rk.w[2].r.replicas.Ancestors.Len(); n != 4 {
		t.Errorf("mds.2 knows %d directories above /a/b/c/d", n)
	}
	u.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "a", NewDir: root, NewName: "z"}) // rank 0's
	is("/z/b/c/d")
	u.must(&wire.Request{Op: wire.OpRename, Ino: b, Name: "c", NewDir: b, NewName: "x"}) // rank 1's
	is("/z/b/x/d")
	u.must(&wire.Request{Op: wire.OpRename, Ino: a, Name: "b", NewDir: root, NewName: "y"}) // both have to do with it
	is("/y/x/d")
	u.must(&wire.Request{Op: wire.OpRename, Ino: c, Name: "d", NewDir: root, NewName: "e"}) // rank 2's own
	is("/e")
	rk.rest()
	rk.lookAbove()
	if n := rk.w[2].r.replicas.Ancestors.Len(); n != 1 {
		t.Errorf("mds.2 knows %d directories above /e", n)
	}
	if m := rk.w[1].r.replicas; m.Retains(b) || m.Retains(c) {
		t.Error("mds.1 has directories that others know")
	}
}

// Any of three ranks dies at any moment while directories above others' are renamed, pinned and handed over: no replica that may be read is ever wrong,
// and in the end all is known again.
func TestReplicasAreTrueWhateverDies(t *testing.T) {
	t.Parallel()
	for n := 1; ; n++ {
		rk := newRanks(t, int64(n), 3)
		u := rk.user()
		a := u.mkdir(root, "a")
		b := u.mkdir(a, "b")
		c := u.mkdir(b, "c")
		u.pin(b, 1)
		u.pin(c, 2)
		rk.quiet()
		rk.events = 0
		rk.crashAt(n, []wire.Rank{wire.Rank(n % 3)})
		u.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "a", NewDir: root, NewName: "z"})
		rk.mustKnowAbove()
		u.must(&wire.Request{Op: wire.OpSetxattr, Ino: b, Xname: randomXattr, Xval: []byte("1")})
		rk.mustKnowAbove()
		u.must(&wire.Request{Op: wire.OpRename, Ino: a, Name: "b", NewDir: root, NewName: "y"})
		rk.mustKnowAbove()
		u.pin(b, 0)
		rk.mustKnowAbove()
		last := rk.events < n
		rk.crash = nil
		rk.rest()
		rk.lookAbove()
		rk.mustKnowAbove()
		if got := fmt.Sprint(rk.subtrees(2)); got != "[/y/c]" {
			t.Fatalf("event %d: mds.2 has %s\n%s", n, got, strings.Join(rk.log, "\n"))
		}
		if last {
			return
		}
	}
}

// What a rank knows of another one's directories may be older than its own, and lead in a circle: nobody goes round for ever.
func TestAWayUpThatLeadsInACircleEnds(t *testing.T) {
	rk := newRanks(t, 1, 2)
	rk.withRanks(2)
	u := rk.user()
	up := u.mkdir(root, "up")
	d := u.mkdir(up, "d")
	in := u.mkdir(d, "in")
	if rep := u.pin(d, 1); rep.Errno != 0 {
		t.Fatalf("pin: errno %d", rep.Errno)
	}
	rk.rest()
	u.create(in, "f") // so that it is in the cache
	r := rk.w[1].r
	r.cache.Inode(d).Rec.SetExportPin(0)
	r.replicas.Ancestors.Value(up).Up = in
	r.subtrees.Set(r.subtrees.Get(d).Subtree) // so that it looks for rules
	if path := r.replicas.Ancestors.Path(r.cache.Inode(in)); len(path) > 1<<16 {
		t.Errorf("%d bytes", len(path))
	}
	if _, why, _ := r.placer.Target(r.cache.Inode(in), in); why != "" {
		t.Errorf("a rule that nobody has set: %s", why)
	}
	if yes, _ := r.replicas.Ancestors.Within(up, 12345); yes {
		t.Error("it lies in a directory that there is not")
	}
}
