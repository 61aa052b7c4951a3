package mds

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

const smallCache = 300 << 10

// smallCacheWorld has a cache for about 300 files.
func smallCacheWorld(t *testing.T, seed int64, split int, check bool) (*world, *client) {
	w := newWorld(t, seed)
	w.cfg.CacheBytes, w.cfg.DirSplit, w.cfg.DirMerge, w.cfg.Check = smallCache, split, split/8, check
	w.cfg.SegmentBytes = 16 << 10
	w.crash()
	w.restart()
	return w, w.client()
}

// rest lets recalls, flushes and splits end.
func (c *client) rest() {
	for range 5 {
		c.post(0, &wire.Renew{Seq: uint64(c.w.now)})
		c.w.tick(100e6)
		c.w.quiet()
	}
}

// coldStart leaves the rank with nothing in its cache or its journal.
func (w *world) coldStart() {
	w.quiet()
	w.step(Event{Kind: Stop})
	w.until("stopped", func() bool { return w.r.State() == clustermap.RankStopped })
	w.crash()
	w.restart()
}

func (c *client) link(dir wire.Ino, name string, ino wire.Ino) {
	c.w.t.Helper()
	c.must(&wire.Request{Op: wire.OpLink, Ino: dir, Name: name, Other: ino})
}

// An operation on a file that is not cached reads a few records, however many the directory, or the
// links directory, has.
func TestOperationsBeyondTheCacheReadSingleNames(t *testing.T) {
	const files, samples = 6000, 60
	for name, tc := range map[string]struct {
		dirs, split int
		linked      bool
	}{
		"one dirfrag": {1, files * 2, false}, "fragments": {1, 1000, false},
		"many directories": {30, files, false}, "hard links": {3, files, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, c := smallCacheWorld(t, 1, tc.split, false)
			dirs := make([]wire.Ino, tc.dirs)
			for i := range dirs {
				dirs[i] = c.mkdir(root, fmt.Sprint("d", i))
			}
			inos := make([]wire.Ino, files)
			for i := range inos {
				inos[i] = c.create(dirs[i%tc.dirs], fmt.Sprint("f", i))
				if tc.linked {
					c.link(dirs[(i+1)%tc.dirs], fmt.Sprint("l", i), inos[i])
				}
				c.drop(inos[i])
				if i%100 == 0 {
					c.rest()
				}
			}
			c.rest()
			if m := w.r.Memory(); m.Used > smallCache || m.Dentries > files/5 {
				t.Errorf("after the creates: %+v", m)
			}
			order := w.rng.Perm(files)
			for _, op := range []string{"lookup", "absent", "getattr", "create", "link", "unlink"} {
				reads, records := w.omapReads, w.omapPairs
				for _, i := range order[:samples] {
					dir, name := dirs[i%tc.dirs], fmt.Sprint("f", i)
					switch op {
					case "lookup", "link":
						if got := c.lookup(dir, name); got != inos[i] {
							t.Fatalf("%s is %v, want %v", name, got, inos[i])
						}
						if op == "link" {
							c.link(dir, "again-"+name, inos[i])
						}
					case "absent":
						c.fails(&wire.Request{Op: wire.OpLookup, Ino: dir, Name: "no-" + name}, eNOENT)
					case "getattr": // by number, through the index
						c.stat(inos[i])
					case "create":
						c.lookup(dir, "new-"+name)
						c.drop(c.create(dir, "new-"+name))
					case "unlink":
						c.must(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: name})
					}
					c.drop(inos[i])
				}
				c.rest()
				order, reads, records = order[samples:], w.omapReads-reads, w.omapPairs-records
				// A link has two names, and a search by number reads the index. A remote dentry leads to a
				// links directory, and the statistics to the file's first link.
				want := map[string]int{"link": 2, "getattr": 2}[op]
				if tc.linked {
					want = map[string]int{"lookup": 2, "getattr": 2, "link": 3, "unlink": 3}[op]
				}
				want = max(want, 1)*samples + samples/4 // some fragments must be opened first
				if reads > want || records > want {
					t.Errorf("%d times %s: %d reads of %d records, want at most %d", samples, op, reads, records, want)
				}
			}
			w.fsck("in the end")
		})
	}
}

// A client that has one file open in each directory does not keep all their names cached.
func TestAnOpenFileKeepsOnlyItsOwnName(t *testing.T) {
	w, c := smallCacheWorld(t, 1, 10_000, false)
	for i := range 20 {
		dir := c.mkdir(root, fmt.Sprint("d", i))
		c.create(dir, "open")
		for j := range 200 {
			c.drop(c.create(dir, fmt.Sprint("f", j)))
		}
		c.rest()
	}
	if m := w.r.Memory(); m.Used > smallCache || m.Dentries > 1000 || m.Caps < 20 {
		t.Errorf("%+v", m)
	}
}

// A cache with room reads a directory whole once single reads have cost as much.
func TestRepeatedMissesFetchTheDirectory(t *testing.T) {
	const files = 400
	w := newWorld(t, 1)
	w.cfg.Check, w.r.cfg.Check = false, false
	c := w.client()
	dir := c.mkdir(root, "d")
	for i := range files {
		c.drop(c.create(dir, fmt.Sprint("f", i)))
	}
	w.coldStart()
	before := w.omapPairs
	c.lookup(dir, "f0")
	if w.omapPairs != before+1 {
		t.Errorf("the first lookup read %d records", w.omapPairs-before)
	}
	before = w.omapReads
	for i := range files {
		c.lookup(dir, fmt.Sprint("f", i))
	}
	if n := w.omapReads - before; n > files/10 {
		t.Errorf("%d reads for %d names", n, files)
	}
}

// The second name is created while the first is not cached, and gets its cookie.
func TestNamesWithOneHashAreBothListed(t *testing.T) {
	const first, second = "2wfsR_o18y0", "uKoEGGZ3QT2"
	if cache.Cookie(first) != cache.Cookie(second) {
		t.Fatal("the names do not collide")
	}
	for _, between := range []string{"nothing", "a flush", "a crash"} {
		t.Run(between, func(t *testing.T) {
			w, c := smallCacheWorld(t, 1, 10_000, true)
			dir := c.mkdir(root, "d")
			c.drop(c.create(dir, first))
			if between != "a crash" {
				w.coldStart()
			} else { // both names are then in the journal
				w.r.cache.FlushAll()
				w.quiet()
				w.r.cache.SetLimit(1)
				for w.r.cache.Inode(dir).Dir().Lookup(first) != nil {
					c.rest()
				}
				w.r.cache.SetLimit(smallCache)
			}
			c.drop(c.create(dir, second))
			w.quiet()
			switch between {
			case "a flush":
				w.coldStart()
				w.fsck("with both names stored")
			case "a crash":
				w.crash()
				w.restart()
			}
			for range 2 {
				page := c.must(&wire.Request{Op: wire.OpReaddir, Ino: dir, Max: 1}).Entries[0]
				rest := c.must(&wire.Request{Op: wire.OpReaddir, Ino: dir, Cookie: page.Cookie}).Entries
				if page.Name != first || page.Cookie != cache.Cookie(first) || len(rest) != 1 || rest[0].Name != second {
					t.Fatalf("listed %+v, then %+v", page, rest)
				}
				w.coldStart()
			}
			// A listing that removes what it sees must still find the second name after the first.
			c.must(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: first})
			c.drop(c.lookup(dir, second))
			w.coldStart()
			if rest := c.must(&wire.Request{Op: wire.OpReaddir, Ino: dir, Cookie: cache.Cookie(first)}).Entries; len(rest) != 1 {
				t.Errorf("after the first name: %+v", rest)
			}
		})
	}
}

// Asynchronous creates run in order, but do not wait for one read each.
func TestAsynchronousCreatesReadTheirNamesTogether(t *testing.T) {
	const stored, added = 1000, 100
	w, c := smallCacheWorld(t, 1, 10_000, false)
	dir := c.mkdir(root, "d")
	for i := range stored {
		c.drop(c.create(dir, fmt.Sprint("f", i)))
	}
	w.coldStart()
	var granted *wire.Delegation
	w.until("a delegation", func() bool {
		c.rest()
		c.must(&wire.Request{Op: wire.OpGetattr, Ino: dir, Mask: wire.MaskAll, Want: caps.FileShared | caps.FileExcl})
		granted = c.do(&wire.Request{Op: wire.OpDelegate, Ino: dir, Max: added}).Delegation
		return granted != nil
	})
	before := w.omapReads
	for i := range wire.Ino(added) {
		c.ask(&wire.Request{Op: wire.OpMknod, Ino: dir, Name: fmt.Sprint("new", i), Mode: 0o10644,
			Flags: wire.ReqAsync, GivenIno: granted.FirstIno + i})
	}
	for _, ev := range slices.Clone(w.inbox) { // they arrive as one batch
		w.inbox = w.inbox[1:]
		w.step(ev)
	}
	c.rest()
	if n, size := w.omapReads-before, c.stat(dir).Size; n > 5 || size != stored+added {
		t.Errorf("%d reads, %d entries", n, size)
	}
}

// A rank that stops finds all files of its links directories, without reading one of those whole.
func TestEvacuationReadsLinksDirectoriesInPages(t *testing.T) {
	t.Parallel()
	const files = 3000
	rk := newRanks(t, 1, 2)
	for _, w := range rk.w {
		w.cfg.Check, w.r.cfg.Check = false, false
	}
	u, w := rk.user(), rk.w[1]
	dir := u.mkdir(root, "d")
	u.pin(dir, 1)
	rk.rest()
	w.r.cache.SetLimit(smallCache)
	c := w.client()
	for i := range files {
		ino := c.create(dir, fmt.Sprint("f", i))
		c.link(dir, fmt.Sprint("l", i), ino)
		c.drop(ino)
		c.must(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: fmt.Sprint("f", i)})
		c.drop(ino)
		if i%100 == 0 {
			c.rest()
		}
	}
	c.rest()
	rk.want(1)
	most := 0
	w.until("rank 1 has stopped", func() bool {
		for i := range wire.SystemShards {
			most = max(most, w.r.cache.LinksDir(wire.Ino(i)).Len())
		}
		return w.r.State() == clustermap.RankStopping || w.r.State() == clustermap.RankStopped
	})
	if w.r.Owned() > 0 || most >= files/wire.SystemShards {
		t.Errorf("rank 1 owns %d, and has cached %d entries of one links directory", w.r.Owned(), most)
	}
	rk.fsck("in the end")
}

// Deleted files stay cached until their data is removed, so deletions must not outrun that.
func TestDeletionsWaitForThePurge(t *testing.T) {
	const files = 1500
	w, c := smallCacheWorld(t, 1, 10_000, false)
	w.r.cache.SetLimit(4 << 20)
	for i := range files {
		ino := c.create(root, fmt.Sprint("f", i))
		c.must(&wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetSize, Attr: wire.SetAttr{Size: 1}})
		c.drop(ino)
	}
	c.rest()
	var slow []ObjectOp // the data pool does not answer
	var last wire.Tid
	for i := range files {
		last = c.ask(&wire.Request{Op: wire.OpUnlink, Ino: root, Name: fmt.Sprint("f", i)})
		for more := true; more; more = w.progress() {
			w.ops = slices.DeleteFunc(w.ops, func(op ObjectOp) bool {
				if op.Obj.Pool == w.cfg.DataPool {
					slow = append(slow, op)
				}
				return op.Obj.Pool == w.cfg.DataPool
			})
		}
	}
	if n := w.r.RecoveryEstimate().Strays; n < 1000 || n > 1100 {
		t.Errorf("%d deleted files are cached", n)
	}
	w.ops = append(w.ops, slow...)
	c.wait(last)
	w.until("all are purged", func() bool { return w.r.Counts().Purged == files })
}

// A hard link's record is small, however many links its inode lists.
func TestASplitMovesHardLinksInBatches(t *testing.T) {
	const links = 1500
	w, c := smallCacheWorld(t, 1, links, false)
	w.r.cache.SetLimit(64 << 20)
	ino := c.create(root, "f")
	for i := range links - 1 {
		c.link(root, fmt.Sprintf("%0200d", i), ino)
	}
	c.rest()
	before := w.r.Counts().Entries
	c.create(root, "one too many")
	c.rest()
	if n := w.r.Counts(); n.MovedNames <= links || n.Entries-before > 50 {
		t.Errorf("%d journal entries moved %d names", n.Entries-before, n.MovedNames)
	}
}

// Random operations agree with a model while names are evicted, read, split and replayed.
func TestRandomOperationsBeyondTheCache(t *testing.T) {
	t.Parallel()
	type name struct {
		dir  wire.Ino
		name string
	}
	seeds, _ := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS"))
	for seed := range int64(max(seeds, 4)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w, c := smallCacheWorld(t, seed, []int{12, 40, 1000}[seed%3], true)
			w.cfg.CacheBytes, w.getMax = 110<<10, int(seed%2)
			w.r.cache.SetLimit(w.cfg.CacheBytes)
			dirs, model := []wire.Ino{c.mkdir(root, "a"), c.mkdir(root, "b")}, map[name]wire.Ino{}
			pick := func() name { return name{dirs[w.rng.Intn(len(dirs))], fmt.Sprint("f", w.rng.Intn(200))} }
			for step := range 1500 {
				c.post(0, &wire.Renew{Seq: uint64(w.now)}) // waits for room add up to more than a session lasts
				n, to := pick(), pick()
				ino, removing := model[n], step/500 == 2 // so that fragments merge
				switch coin := w.rng.Intn(100); {
				case coin == 0:
					w.quiet()
					w.crash()
					w.restart()
				case coin == 1:
					var want []string
					for other := range maps.Keys(model) {
						if other.dir == n.dir {
							want = append(want, other.name)
						}
					}
					slices.Sort(want)
					if !slices.Equal(c.list(n.dir), want) {
						t.Fatalf("step %d: listed %q, want %q", step, c.list(n.dir), want)
					}
				case coin < 5:
					c.rest()
				case coin < 25 || ino == 0 && removing:
					if got := c.lookup(n.dir, n.name); got != ino {
						t.Fatalf("step %d: %v is %v, want %v", step, n, got, ino)
					}
				case ino == 0:
					model[n] = c.create(n.dir, n.name)
				case coin < 40 || removing:
					c.must(&wire.Request{Op: wire.OpUnlink, Ino: n.dir, Name: n.name})
					delete(model, n)
				case coin < 55:
					c.fails(&wire.Request{Op: wire.OpCreate, Ino: n.dir, Name: n.name, OpenFlags: oEXCL}, eEXIST)
				case model[to] == 0 && coin < 80:
					c.link(to.dir, to.name, ino)
					model[to] = ino
				case model[to] != ino:
					c.must(&wire.Request{Op: wire.OpRename, Ino: n.dir, Name: n.name, NewDir: to.dir, NewName: to.name})
					c.drop(model[to])
					model[to] = ino
					delete(model, n)
				}
				c.drop(ino)
				c.drop(model[n])
			}
			c.rest()
			if w.omapReads < 200 {
				t.Errorf("only %d reads: the cache is too large for this test", w.omapReads)
			}
			w.fsck("in the end")
		})
	}
}
