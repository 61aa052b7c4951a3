package mds

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func (w *world) journalHead() wire.ObjectID {
	return wire.ObjectID{Pool: 1, Name: journal.HeadName(JournalPrefix(w.cfg.Rank))}
}

func (w *world) journalBytes() []byte {
	return w.store[wire.ObjectID{Pool: 1, Name: journal.ObjectName(JournalPrefix(w.cfg.Rank), 0)}].Data
}

// spoilEntry flips a bit in the first entry that mentions text.
func (w *world) spoilEntry(text string) {
	w.journalBytes()[strings.Index(string(w.journalBytes()), text)] ^= 1
}

// salvage repairs a damaged journal, and returns the findings.
func (w *world) salvage(view StoreView) string {
	w.t.Helper()
	if found := CheckStore(w.t, view); len(found) != 1 || !strings.HasPrefix(found[0], "JOURNAL_DAMAGED") {
		w.t.Fatalf("the check found %q", found)
	}
	found, mended := RepairStore(w.t, view, filepath.Join(w.t.TempDir(), "undo"))
	text := strings.Join(found, "\n")
	if !mended {
		w.t.Fatalf("not repaired:\n%s", text)
	}
	w.fsck("after the repair")
	return text
}

// unflushedWorld keeps its whole history in the journal, with each entry durable before the next.
func unflushedWorld(t *testing.T) (*world, *client) {
	w := newWorld(t, 1)
	w.cfg.SegmentBytes = 1 << 20
	w.crash()
	w.restart()
	return w, w.client()
}

func (c *client) createDurably(dir wire.Ino, names ...string) (last wire.Ino) {
	for _, name := range names {
		last = c.create(dir, name)
		c.w.quiet()
	}
	return last
}

func TestSalvageKeepsEntriesAfterAGap(t *testing.T) {
	w, c := unflushedWorld(t)
	dir := c.mkdir(root, "d")
	c.createDurably(dir, "first", "victim", "third", "fourth")
	w.crash()
	w.spoilEntry("victim")
	text := w.salvage(w.view())
	for _, want := range []string{"1 entries are lost after 1970-01-01T00:00:01", "UPDATES_LOST " + dir.String() + " (/d)"} {
		if !strings.Contains(text, want) || strings.Contains(text, "INDEX") {
			t.Errorf("want %q and no index entry in:\n%s", want, text)
		}
	}
	w.restart()
	if !slices.Equal(c.list(dir), []string{"first", "fourth", "third"}) {
		t.Errorf("the directory has %q", c.list(dir))
	}
}

func TestSalvageKeepsWrittenData(t *testing.T) {
	w, c := unflushedWorld(t)
	lost, grown := c.createDurably(root, "victim"), c.createDurably(root, "grown")
	c.createDurably(root, "later", "last")
	for _, ino := range []wire.Ino{lost, grown} {
		w.write(wire.DataObject(2, ino, 1), 0, []byte("data"))
	}
	w.crash()
	w.spoilEntry("victim")
	w.salvage(w.view())
	w.restart()
	found := c.lookup(c.lookup(root, "lost+found"), StrayName(lost))
	if a, b := c.stat(found).Size, c.stat(grown).Size; a != 4100 || b != 4100 {
		t.Errorf("the sizes are %d and %d", a, b)
	}
	if ino := c.create(root, "new"); ino < grown+1<<20 {
		t.Errorf("number %v may have been reserved by a lost entry", ino)
	}
}

func TestSalvageReadsAroundBadBlocks(t *testing.T) {
	w, c := unflushedWorld(t)
	for i := range 100 {
		c.createDurably(root, fmt.Sprint("f", i))
	}
	w.crash()
	view := w.view()
	view.Do = func(obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult) {
		if op := ops[0]; obj.Name == "journal.0.00000000" && op.Kind == wire.ObjRead && op.Off < 5<<12 && op.Off+op.Len > 4<<12 {
			return uint32(syscall.EIO), nil
		}
		return w.apply(obj, ops)
	}
	text := w.salvage(view)
	w.restart()
	if n := len(c.list(root)); n < 75 || !strings.Contains(text, fmt.Sprint("; ", 100-n, " entries are lost")) {
		t.Errorf("%d files are left after:\n%s", n, text)
	}
}

// Without the header the salvage reads expired entries too. They must bring no removed name back.
func TestSalvageWithoutHeaderLosesNothing(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= 10; seed++ {
		w := newWorld(t, seed)
		scramble(w, 1, 150)
		w.quiet()
		want := w.tree()
		w.crash()
		w.store[w.journalHead()].Data[0] ^= 0x80
		if seed%2 == 0 {
			delete(w.store, w.journalHead())
		}
		if text := w.salvage(w.view()); strings.Contains(text, "\n") {
			t.Errorf("seed %d:\n%s", seed, text)
		}
		w.restart()
		if w.tree() != want {
			t.Errorf("seed %d: got\n%s\nwant\n%s", seed, w.tree(), want)
		}
	}
}

// The removal is lost from the journal, but the directory's object has it.
func TestSalvageBringsNoRemovedNameBack(t *testing.T) {
	w, c := unflushedWorld(t)
	c.createDurably(root, "old")
	c.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "old", NewDir: root, NewName: "victim"})
	w.r.cache.FlushAll()
	c.createDurably(root, "a", "b")
	w.crash()
	w.spoilEntry("victim")
	w.salvage(w.view())
	w.restart()
	if !slices.Equal(c.list(root), []string{"a", "b", "victim"}) {
		t.Errorf("the root has %q", c.list(root))
	}
}

func TestSalvageRefusesANewerFormat(t *testing.T) {
	w, _ := unflushedWorld(t)
	w.r.log.Commit(append(w.r.log.Begin(), record.EntryVersion+1), true)
	w.tick(1)
	w.quiet()
	w.crash()
	before := string(w.store[w.journalHead()].Data)
	if err := TryRepair(w.view(), filepath.Join(t.TempDir(), "undo")); err == nil || !strings.Contains(err.Error(), "newer version") ||
		string(w.store[w.journalHead()].Data) != before {
		t.Errorf("got %v", err)
	}
}

// TryRepair is set by fsck_test.go.
var TryRepair func(s StoreView, undo string) error

// Whatever parts of three ranks' journals are lost, the ranks then agree on who has what.
func TestRanksServeAfterASalvage(t *testing.T) {
	t.Parallel()
	salvageSeeds(t, 24, func(rk *ranks, u *user) {
		rk.growTree(u, 12)
		rk.rest()
	})
}

// The same after renames and removals, when the ranks die in the middle of an operation.
func TestRanksServeAfterASalvageInMidOperation(t *testing.T) {
	t.Parallel()
	salvageSeeds(t, 12, func(rk *ranks, u *user) {
		dirs := rk.growTree(u, 6)[1:]
		type place struct {
			dir  wire.Ino
			name string
		}
		at := map[wire.Ino]place{}
		for _, dir := range append(dirs, root) {
			for _, e := range u.list(dir) {
				at[u.lookup(dir, e)] = place{dir, e}
			}
		}
		rk.dieDuring(1+rk.rng.Intn(200), func() {
			for i := 0; ; i++ {
				a, b, name := dirs[rk.rng.Intn(len(dirs))], dirs[rk.rng.Intn(len(dirs))], fmt.Sprint("r", i)
				switch rk.rng.Intn(6) {
				case 0, 1:
					u.pin(a, rk.rng.Intn(3))
				case 2, 3:
					if u.ask(&wire.Request{Op: wire.OpRename, Ino: at[a].dir, Name: at[a].name, NewDir: b, NewName: name}).Errno == 0 {
						at[a] = place{b, name}
					}
				case 4:
					u.list(a) // so that its rank has it cached
					rk.w[u.said].r.distributor.Start(a, []wire.Rank{0, 1, 2}, "a test", func(errno.Code) {})
					rk.rest()
				default:
					u.pin(u.mkdir(a, name), rk.rng.Intn(3))
					u.must(&wire.Request{Op: wire.OpRmdir, Ino: a, Name: name})
				}
			}
		})
	})
}

// salvageSeeds runs a history on three ranks, damages their journals, repairs, and uses all that is left.
func salvageSeeds(t *testing.T, seeds int, history func(*ranks, *user)) {
	more, _ := strconv.Atoi(os.Getenv("CAPSTAN_SEEDS"))
	for seed := range int64(max(seeds, more)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rk := newRanks(t, seed, 3)
			history(rk, rk.user())
			rk.die()
			stored := rk.storedFiles("kept")
			for i, w := range rk.w {
				if int64(i) == seed%3 || seed%4 == 3 {
					w.wreckJournal(seed / 3 % 3)
				}
			}
			t.Log(rk.w[0].salvage(rk.w[0].view()))
			seen := rk.useAll()
			for _, ino := range stored {
				if !slices.Contains(seen, ino) {
					t.Errorf("file %v was in a directory object, and is lost", ino)
				}
			}
		})
	}
}

// growTree makes n directories with hard links between them, and pins some. It returns the root too.
func (rk *ranks) growTree(u *user, n int) []wire.Ino {
	dirs := []wire.Ino{root}
	for i := range n {
		dir := u.mkdir(dirs[rk.rng.Intn(len(dirs))], fmt.Sprint("d", i))
		dirs = append(dirs, dir)
		u.create(dir, "kept")
		f := u.create(dir, "f")
		u.must(&wire.Request{Op: wire.OpLink, Ino: dirs[rk.rng.Intn(len(dirs))], Name: fmt.Sprint("l", i), Other: f})
		u.pin(dirs[1+rk.rng.Intn(i+1)], rk.rng.Intn(3))
	}
	return dirs
}

// dieDuring ends all ranks at the n-th journal write or peer message of run, and abandons run.
func (rk *ranks) dieDuring(n int, run func()) {
	type died struct{}
	defer func() {
		if p := recover(); p != nil && p != (died{}) {
			panic(p)
		}
		rk.crash = nil
	}()
	rk.events = 0
	rk.crash = func(at int) bool {
		if at == n {
			rk.die()
			panic(died{})
		}
		return false
	}
	run()
}

// storedFiles lists the inodes that directory objects have under a name.
func (rk *ranks) storedFiles(name string) (inos []wire.Ino) {
	for id := range rk.w[0].store {
		if rec, err := DecodeDentry(rk.w[0].omapValue(id, DentryKey(name))); err == nil {
			inos = append(inos, rec.Ino)
		}
	}
	return inos
}

// useAll starts the ranks, visits the tree, checks it, and returns its inodes.
func (rk *ranks) useAll() []wire.Ino {
	seen := rk.visit(rk.user(), root)
	rk.rest()
	rk.fsck("after use")
	return seen
}

// wreckJournal erases all of the journal, its end, or a part.
func (w *world) wreckJournal(how int64) {
	h, _ := journal.DecodeHeader(w.store[w.journalHead()].Data)
	b := w.journalBytes()
	from := int(h.Expire.Pos) + w.rng.Intn(int(h.Durable-h.Expire.Pos)+1)
	switch how {
	case 0:
		clear(b)
	case 1:
		clear(b[from:])
	default:
		clear(b[from:min(len(b), from+600)])
	}
	h.Durable = journal.Pos(len(b)) // as if the rank had just trimmed, so that every loss shows
	w.store[w.journalHead()].Data = h.Encode()
}

// visit uses every inode below dir, which it returns, and moves each directory to rank 0.
func (rk *ranks) visit(u *user, dir wire.Ino) (seen []wire.Ino) {
	u.create(dir, "new")
	var subdirs []wire.Ino
	for _, name := range u.list(dir) {
		ino := u.lookup(dir, name)
		seen = append(seen, ino)
		if u.must(&wire.Request{Op: wire.OpGetattr, Ino: ino}).Target.Attr.Mode&record.ModeType == record.ModeDir {
			subdirs = append(subdirs, ino)
		}
	}
	rk.rest() // a directory that is away from its pin migrates when it is read
	for _, ino := range seen {
		rk.oneOwner(u, ino)
	}
	for _, ino := range subdirs {
		seen = append(seen, rk.visit(u, ino)...)
		if rep := u.pin(ino, 0); rep.Errno != 0 {
			rk.t.Errorf("pin %v: errno %d", ino, rep.Errno)
		}
	}
	return seen
}
