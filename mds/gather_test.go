package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/wire"
)

// talliedTree is a tree over several ranks, and what it holds by what its user was answered.
type talliedTree struct {
	rk    *ranks
	u     *user
	up    map[wire.Ino]wire.Ino // of a directory, whose it is in
	name  map[wire.Ino]string
	dirs  []wire.Ino
	files []*tallied
	made  int
}

// tallied is a file: counted at the first of its names.
type tallied struct {
	ino   wire.Ino
	size  uint64
	names []wire.NameAt
}

func newTalliedTree(t *testing.T, seed int64) *talliedTree {
	rk := newRanks(t, seed, 4) // as many as the map has
	for _, w := range rk.w {
		w.cfg.NestLagNs, w.r.cfg.NestLagNs = 3600e9, 3600e9 // nothing goes up by itself
	}
	s := &talliedTree{rk: rk, u: rk.user(), up: map[wire.Ino]wire.Ino{}, name: map[wire.Ino]string{}, dirs: []wire.Ino{root}}
	s.dirs = append(s.dirs, rk.oneDirectory(s.u, 3).dir)
	s.up[s.dirs[1]], s.name[s.dirs[1]] = root, "d"
	at := root
	for i, rank := range []int{0, 1, 2, 0, 1} { // each below the one before
		if at = s.mkdir(at); i > 0 {
			if rep := s.u.pin(at, rank); rep.Errno != 0 {
				t.Fatalf("pin: errno %d", rep.Errno)
			}
		}
	}
	s.mkdir(s.dirs[1])
	return s
}

func (s *talliedTree) newName() string {
	s.made++
	return fmt.Sprint("n", s.made)
}

func (s *talliedTree) mkdir(in wire.Ino) wire.Ino {
	s.rk.t.Helper()
	n := s.newName()
	ino := s.u.mkdir(in, n)
	s.dirs, s.up[ino], s.name[ino] = append(s.dirs, ino), in, n
	return ino
}

func (s *talliedTree) below(ino, top wire.Ino) bool {
	for ino != top && ino != root {
		ino = s.up[ino]
	}
	return ino == top
}

// change changes something, and says what.
func (s *talliedTree) change() string {
	s.rk.t.Helper()
	dir := s.dirs[s.rk.rng.Intn(len(s.dirs))]
	n := s.newName()
	pick := s.rk.rng.Intn(12)
	if len(s.files) == 0 {
		pick = 0
	}
	if pick < 3 {
		s.files = append(s.files, &tallied{ino: s.u.create(dir, n), names: []wire.NameAt{{Dir: dir, Name: n}}})
		return "create"
	}
	i := s.rk.rng.Intn(len(s.files))
	f := s.files[i]
	k := s.rk.rng.Intn(len(f.names))
	at := f.names[k]
	switch pick {
	case 3, 4:
		f.size = uint64(s.rk.rng.Intn(10000))
		s.u.must(&wire.Request{Op: wire.OpSetattr, Ino: f.ino, Set: wire.SetSize, Attr: wire.SetAttr{Size: f.size}})
		return "truncate"
	case 5, 6:
		s.u.must(&wire.Request{Op: wire.OpUnlink, Ino: at.Dir, Name: at.Name})
		if f.names = slices.Delete(f.names, k, k+1); len(f.names) == 0 {
			s.files = slices.Delete(s.files, i, i+1)
		}
		return "unlink"
	case 7:
		s.u.must(&wire.Request{Op: wire.OpLink, Ino: dir, Name: n, Other: f.ino})
		f.names = append(f.names, wire.NameAt{Dir: dir, Name: n})
		return "link"
	case 8, 9:
		s.u.must(&wire.Request{Op: wire.OpRename, Ino: at.Dir, Name: at.Name, NewDir: dir, NewName: n})
		f.names[k] = wire.NameAt{Dir: dir, Name: n}
		return "rename"
	case 10:
		s.mkdir(dir)
		return "mkdir"
	}
	d := s.dirs[2+s.rk.rng.Intn(len(s.dirs)-2)]
	if s.below(dir, d) {
		return "nothing"
	}
	s.u.must(&wire.Request{Op: wire.OpRename, Ino: s.up[d], Name: s.name[d], NewDir: dir, NewName: n})
	s.up[d], s.name[d] = dir, n
	return "rename of a directory"
}

// holds is what lies below a directory.
func (s *talliedTree) holds(top wire.Ino) string {
	bytes, files, dirs := uint64(0), 0, 0
	for _, f := range s.files {
		if s.below(f.names[0].Dir, top) {
			bytes += f.size
			files++
		}
	}
	for _, d := range s.dirs {
		if s.below(d, top) {
			dirs++
		}
	}
	return fmt.Sprintf("%d bytes, %d files, %d directories", bytes, files, dirs)
}

func (s *talliedTree) reads(u *user, top wire.Ino) string {
	s.rk.t.Helper()
	return fmt.Sprintf("%s bytes, %s files, %s directories", u.vxattr(top, "ceph.dir.rbytes"), u.vxattr(top, "ceph.dir.rfiles"), u.vxattr(top, "ceph.dir.rsubdirs"))
}

// check reads all directories, and no time passes meanwhile.
func (s *talliedTree) check(after string) {
	s.rk.t.Helper()
	now := s.rk.w[0].now
	for _, d := range s.dirs {
		if got, want := s.reads(s.u, d), s.holds(d); got != want {
			s.rk.t.Errorf("after %s: %v (of mds.%d) has %s, and says %s", after, d, s.u.at[d], want, got)
		}
	}
	if took := s.rk.w[0].now - now; took >= 100e6 { // steps take some
		s.rk.t.Errorf("after %s: time had to pass to read: %d ms", after, took/1e6)
	}
}

// Whoever was answered a change and then asks for sums finds it there, however many directories of other ranks lie between, and
// though nothing goes up by itself.
func TestSumsAreExactWhenTheyAreRead(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= 24; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			s := newTalliedTree(t, seed)
			s.check("the first directories")
			for range 25 {
				if s.check(s.change()); t.Failed() {
					t.Fatal(strings.Join(s.rk.log[max(0, len(s.rk.log)-60):], "\n"))
				}
			}
			s.rk.rest()
			s.rk.fsck("in the end")
		})
	}
}

// chain is a directory of rank 1 in the root, one of rank 2 in that, and one of rank 0 in that.
func (rk *ranks) chain(u *user) (dirs []wire.Ino) {
	rk.t.Helper()
	at := root
	for i, rank := range []int{1, 2, 0} {
		at = u.mkdir(at, "d")
		if rep := u.pin(at, rank); rep.Errno != 0 {
			rk.t.Fatalf("pin %d: errno %d", i, rep.Errno)
		}
		dirs = append(dirs, at)
	}
	rk.rest()
	return dirs
}

// A rank that nobody holds is waited for a second, and named meanwhile; then what it said last counts, and of the others all.
func TestSumsOfARankThatIsDown(t *testing.T) {
	rk := newRanks(t, 1, 4)
	u := rk.user()
	d := rk.chain(u)
	u.create(d[1], "a")
	if got := u.vxattr(root, "ceph.dir.rfiles"); got != "1" {
		t.Fatalf("%s files", got)
	}
	down := rk.w[2]
	down.crash()
	down.alone = true
	u.create(d[0], "b")
	c, now := u.c[0], rk.w[0].now
	tid := c.ask(&wire.Request{Op: wire.OpGetvxattr, Ino: root, Xname: "ceph.dir.rfiles"})
	for rk.progress() {
	}
	if why := fmt.Sprint(rk.w[0].r.Why()); !strings.Contains(why, "mds rank 2 to say what it has") {
		t.Errorf("it waits for %s", why)
	}
	if rep := c.wait(tid); string(rep.Value) != "2" {
		t.Errorf("%s files, want that of mds.1 and the one that mds.2 told of", rep.Value)
	}
	if took := rk.w[0].now - now; took > rstat.TimeoutNs+200e6 {
		t.Errorf("it took %d ms", took/1e6)
	}
	down.alone = false
	rk.rest()
	if u.create(d[1], "c"); u.vxattr(root, "ceph.dir.rfiles") != "3" {
		t.Error("it is back, and not asked")
	}
}

// Each rank may die at each word and each journal write of a read: it is answered, with what was there before it at least, and
// the next one is exact.
func TestRanksDieWhileSumsAreRead(t *testing.T) {
	t.Parallel()
	for _, victims := range [][]wire.Rank{{0}, {1}, {2}, {0, 2}, {1, 2}} {
		for n, more := 1, true; more; n++ {
			rk := newRanks(t, int64(n), 4)
			u := rk.user()
			d := rk.chain(u)
			u.create(d[2], "a")
			u.create(d[1], "b")
			began := rk.events
			rk.crashAt(began+n, victims)
			if got := u.vxattr(root, "ceph.dir.rfiles"); got != "0" && got != "1" && got != "2" {
				t.Errorf("%s files", got)
			}
			more = rk.events >= began+n
			rk.crash = nil
			rk.rest()
			if u.create(d[2], "c"); u.vxattr(root, "ceph.dir.rfiles") != "3" {
				t.Errorf("%v died at event %d of the read, and the next read has %s files", victims, n, u.vxattr(root, "ceph.dir.rfiles"))
			}
			rk.rest()
			for _, w := range rk.w {
				if n := w.r.stats.Tasks(); n > 0 {
					t.Errorf("mds.%d still has %d gathers", w.cfg.Rank, n)
				}
			}
		}
	}
}

// A gather survives the loss of any of its messages with a session, for new and existing replicas.
func TestSumsSurviveALostSession(t *testing.T) {
	for n, seen := 1, 1; seen >= n; n++ {
		rk := newRanks(t, int64(n), 4)
		u := rk.user()
		d := rk.chain(u)
		seen = 0
		rk.lose = func(m wire.Message) bool {
			if l := wire.AsDirLock(m); l == nil || l.Lock != wire.DirLockNest {
				return false
			}
			if seen++; seen == n {
				for _, line := range rk.lines() {
					rk.dial[line] = line[0] != line[1]
				}
				clear(rk.open)
			}
			return seen == n
		}
		now := rk.w[0].now
		for _, want := range []string{"1", "2"} {
			u.create(d[2], want)
			if got, took := u.vxattr(root, "ceph.dir.rfiles"), rk.w[0].now-now; got != want || took >= 100e6 {
				t.Errorf("message %d lost: %s files after %d ms, want %s", n, got, took/1e6, want)
			}
		}
	}
}

// Many who read at a time share what they wait for.
func TestReadsOfSumsAreBounded(t *testing.T) {
	rk := newRanks(t, 1, 4)
	u := rk.user()
	d := rk.chain(u)
	rk.w[2].crash()
	rk.w[2].alone = true
	c := u.c[0]
	asked := 0
	rk.lose = func(m wire.Message) bool {
		if l := wire.AsDirLock(m); l != nil && l.Timeout > 0 {
			asked++
		}
		return false
	}
	defer func() {
		if asked == 0 || asked > 20 {
			t.Errorf("100 readers caused %d requests to other ranks", asked)
		}
	}()
	var tids []wire.Tid
	for i := range 100 {
		tids = append(tids, c.ask(&wire.Request{Op: wire.OpGetvxattr, Ino: []wire.Ino{root, d[2]}[i%2], Xname: "ceph.dir.rfiles"}))
	}
	for rk.progress() {
	}
	for _, tid := range tids {
		if rep := c.wait(tid); string(rep.Value) != "0" {
			t.Errorf("%s files, errno %d", rep.Value, rep.Errno)
		}
	}
}

// A file has been renamed, and the rank of its new name is the last one to hear that it is decided. Who was answered and reads there
// finds it counted: the file's rank may have said what to count before there was a name to count it at.
func TestSumsWaitForWhatIsDecidedElsewhere(t *testing.T) {
	w := newPactWorld(t, 1, 4)
	for _, x := range w.rk.w {
		x.cfg.NestLagNs, x.r.cfg.NestLagNs = 3600e9, 3600e9
	}
	w.file("d1/f")
	w.must(w.rename("d1/f", "d0/f", 0))
	w.rk.rest()
	now := w.late("wire.Decided at mds.2")
	w.must(w.rename("d0/f", "d2/f", 0))
	c := w.v.c[2]
	tid := c.ask(&wire.Request{Op: wire.OpGetvxattr, Ino: w.d[2], Xname: "ceph.dir.rfiles"})
	for range 2000 {
		w.rk.progress()
	}
	if c.replies[tid] != nil {
		t.Errorf("%s files, and nobody knows yet", c.replies[tid].Value)
	}
	now()
	if rep := c.wait(tid); string(rep.Value) != "1" {
		t.Errorf("%s files, errno %d", rep.Value, rep.Errno)
	}
	w.sound("in the end")
}

// What was owed when a rank died is in the first read after it, though nothing goes up by itself.
func TestSumsOfARankThatHasDied(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= 12; seed++ {
		s := newTalliedTree(t, seed)
		for i := range 9 {
			what := s.change()
			w := s.rk.w[i%3]
			w.crash()
			w.until("a holder", func() bool { return !w.dead && w.r.State() == clustermap.RankActive })
			if s.check(fmt.Sprintf("%s and the end of mds.%d", what, i%3)); t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
	}
}

// A file with its name elsewhere changes twice while its rank waits for the name's rank to have heard of the first change. Who reads
// waits until that one counts it, whatever the file's rank has to say by then.
func TestSumsWaitForTheRankOfAName(t *testing.T) {
	w := newPactWorld(t, 1, 4)
	w.file("d1/f")
	w.must(w.rename("d1/f", "d2/f", 0))
	w.rk.rest()
	now := w.late("wire.Charge at mds.2")
	var tids []wire.Tid
	c := w.v.c[0]
	for _, size := range []uint64{1000, 2000} {
		w.must(&wire.Request{Op: wire.OpSetattr, Ino: w.ino["d1/f"], Set: wire.SetSize, Attr: wire.SetAttr{Size: size}})
		tids = append(tids, c.ask(&wire.Request{Op: wire.OpGetvxattr, Ino: root, Xname: "ceph.dir.rbytes"}))
		for range 2000 {
			w.rk.progress()
		}
	}
	for _, tid := range tids {
		if c.replies[tid] != nil {
			t.Errorf("%s bytes, and nobody counts them", c.replies[tid].Value)
		}
	}
	now()
	for i, tid := range tids { // the first read began before the second change
		if rep := c.wait(tid); string(rep.Value) != "2000" && (i > 0 || string(rep.Value) != "1000") {
			t.Errorf("%s bytes, errno %d", rep.Value, rep.Errno)
		}
	}
	w.sound("in the end")
}
