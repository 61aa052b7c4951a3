package mds

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func (w *world) startStandby() { w.standby = NewStandby(w.cfg) }

// follow lets the standby read once, and reports whether it has caught up.
func (w *world) follow() bool {
	caughtUp, err := w.standby.Done(w.apply(w.standby.Next()))
	if err != nil {
		w.t.Fatalf("standby: %v", err)
	}
	return caughtUp
}

// successor returns the next holder of the rank, which is the standby if there is one.
func (w *world) successor() *Rank {
	if w.standby == nil {
		return New(w.cfg)
	}
	// A round that began before the crash may leave entries to the rank, and objects may have those.
	whole := w.cfg.Incarnation%2 == 0
	for !w.follow() {
	}
	for whole && !w.follow() {
	}
	r := w.standby.Promote(w.cfg)
	for _, in := range r.cache.All {
		if d := in.Dir(); d != nil && whole {
			w.checkCleanRecords(d)
		}
	}
	w.startStandby()
	return r
}

// checkCleanRecords compares the dentries that a standby takes for stored with their object.
func (w *world) checkCleanRecords(d *cache.Dir) {
	dirty := map[*cache.Dentry]bool{}
	for _, dn := range d.DirtyDentries() {
		dirty[dn] = true
	}
	id := wire.ObjectID{Pool: w.cfg.MetaPool, Name: record.DirObjectName(d.Inode().Ino())}
	for name, dn := range d.All {
		if dirty[dn] {
			continue
		}
		w.cleanRecords++
		if w.store[id] == nil {
			w.t.Fatalf("the standby kept %v, whose directory has no object", dn)
		}
		stored, err := record.DecodeDentry(w.omapValue(id, name+record.KeySuffix))
		kept, _ := record.DecodeDentry(dn.Encode())
		if err != nil || stored.Version != kept.Version || stored.Ino != kept.Ino || stored.Kind != kept.Kind {
			w.t.Fatalf("the standby kept %v as %+v, and its object has %+v (%v)", dn, kept, stored, err)
		}
	}
}

// fillJournal has the rank expire all that it has journaled so far, and the standby see that.
func (w *world) fillJournal(c *client) {
	for end, i := w.r.log.End(), 0; w.r.log.Start() < end; i++ {
		c.must(&wire.Request{Op: wire.OpSetxattr, Ino: root, Xname: "user.pad", Xval: make([]byte, 1000+i%2)})
		w.quiet()
	}
	for w.standby != nil && !w.follow() {
	}
}

func (c *client) createMany(dir wire.Ino, n int) (files []wire.Ino) {
	for i := range n {
		files = append(files, c.create(dir, fmt.Sprint("f", i)))
	}
	return files
}

func TestWarmSuccessorReadsNoDirectory(t *testing.T) {
	for _, warm := range []bool{false, true} {
		w := newWorld(t, 1)
		if warm {
			w.startStandby()
		}
		c := w.client()
		var dirs []wire.Ino
		for i := range 20 {
			dirs = append(dirs, c.mkdir(root, fmt.Sprint("d", i)))
			c.createMany(dirs[i], 3)
		}
		w.fillJournal(c)
		w.crash()
		w.restart()
		for _, dir := range dirs {
			if got := c.list(dir); len(got) != 3 {
				t.Fatalf("%v has %q", dir, got)
			}
		}
		// The base and the stray directories are always read.
		if n := w.r.Counts().Fetches; (n <= 2+wire.SystemShards) != warm {
			t.Errorf("warm %v: %d directories were read", warm, n)
		}
	}
}

func TestColdSuccessorSearchesOnceForTheCapsOfADirectory(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	files := c.createMany(c.mkdir(c.mkdir(root, "top"), "d"), 50)
	w.fillJournal(c)
	w.crash()
	w.indexOps = 0
	w.restart()
	if w.indexOps > 5 || w.r.cache.NumCaps() < len(files) {
		t.Errorf("%d reads of the index restored %d caps", w.indexOps, w.r.cache.NumCaps())
	}
}

func TestColdSuccessorReadsOnlyTheNamesThatClientsHold(t *testing.T) {
	for _, split := range []int{1000, 40} {
		w := newWorld(t, 1)
		w.cfg.DirSplit = split
		w.crash()
		w.restart()
		c := w.client()
		dir := c.mkdir(root, "d")
		files := c.createMany(dir, 200)
		for _, ino := range files[3:] {
			c.drop(ino)
		}
		w.fillJournal(c)
		w.crash()
		w.restart()
		if in := w.r.cache.Inode(dir); (in.Dir().Header.Frags > 0) != (split == 40) {
			t.Fatalf("split at %d: %d fragments", split, in.Dir().Header.Frags)
		}
		for i, ino := range files {
			if in := w.r.cache.Inode(ino); (in != nil) != (i < 3) || in != nil && in.Caps.Len() != 1 {
				t.Fatalf("split at %d: file %d is cached as %v", split, i, in)
			}
		}
		if got := c.list(dir); len(got) != len(files) {
			t.Errorf("split at %d: %d names are listed", split, len(got))
		}
	}
}

func TestRangesOfReleasedCapsAreRemovedInBatches(t *testing.T) {
	w := newWorld(t, 1)
	w.r.caps.Trimmer.Batch = 4
	c := w.client()
	release := &wire.CapRelease{}
	for i := range 10 {
		ino := c.must(&wire.Request{Op: wire.OpCreate, Ino: root, Name: fmt.Sprint(i), Mode: 0o644, Want: caps.FileWr}).Target.Ino
		release.Caps = append(release.Caps, wire.ReleasedCap{Ino: ino, CapID: c.caps[ino].ID, IssueSeq: c.caps[ino].Seq})
	}
	w.step(Event{Kind: FromSession, Session: c.key, Msg: release})
	for _, want := range []int{6, 2, 0} {
		left := 0
		for _, x := range release.Caps {
			left += len(w.r.cache.Inode(x.Ino).Rec.Ranges)
		}
		if left != want {
			t.Fatalf("%d ranges are left, want %d", left, want)
		}
		w.tick(40e6)
	}
}

func TestStandbyKeepsToItsBudget(t *testing.T) {
	w := newWorld(t, 1)
	small := w.cfg
	small.CacheBytes = 100 << 10
	w.standby = NewStandby(small)
	c := w.client()
	for i := range 60 {
		c.createMany(c.mkdir(root, fmt.Sprint("d", i)), 5)
	}
	w.fillJournal(c)
	want := w.tree()
	w.crash()
	w.nextLife()
	if w.r.cache.Used() > small.CacheBytes || w.cleanRecords == 0 {
		t.Errorf("the standby kept %d clean records in %d bytes", w.cleanRecords, w.r.cache.Used())
	}
	w.crash()
	w.restart()
	if w.tree() != want {
		t.Errorf("after the failover:\n%s\nwant\n%s", w.tree(), want)
	}
}

// The journal names only the root of an export, and nothing that the other rank changes below it.
// A late standby does not know that a directory lies below that root.
func TestStandbyForgetsExportedSubtrees(t *testing.T) {
	for _, late := range []bool{false, true} {
		rk := newRanks(t, 1, 2)
		u, w := rk.user(), rk.w[0]
		w.startStandby()
		top := u.mkdir(root, "top")
		sub := u.mkdir(u.mkdir(top, "middle"), "sub")
		u.create(sub, "f")
		if late {
			rk.rest()
			w.fillJournal(w.clients[0])
			w.startStandby()
			f := u.lookup(sub, "f")
			u.must(&wire.Request{Op: wire.OpSetxattr, Ino: f, Xname: "user.x", Xval: []byte("1")})
		}
		for !w.follow() {
		}
		u.pin(top, 1)
		u.must(&wire.Request{Op: wire.OpUnlink, Ino: sub, Name: "f"})
		u.pin(top, 0)
		rk.rest()
		w.crash()
		if got := u.list(sub); len(got) != 0 {
			t.Errorf("late %v: the directory has %q", late, got)
		}
	}
}

// A standby that misses entries, or a whole holder of the rank, must not keep what it had.
func TestStandbyStartsOver(t *testing.T) {
	for name, meanwhile := range map[string]func(*world, *client){
		"another holder": func(w *world, _ *client) { w.crash(); w.restart() },
		"trimmed": func(w *world, c *client) {
			for w.r.log.Start() < journal.ObjectBytes {
				c.must(&wire.Request{Op: wire.OpSetxattr, Ino: root, Xname: "user.big", Xval: bytes.Repeat([]byte{byte(c.tid)}, 60_000)})
			}
			w.quiet()
		},
	} {
		w := newWorld(t, 1)
		w.startStandby()
		c := w.client()
		dir := c.mkdir(root, "d")
		c.createMany(dir, 3)
		w.fillJournal(c)
		paused := w.standby
		w.startStandby()
		c.must(&wire.Request{Op: wire.OpUnlink, Ino: dir, Name: "f0"})
		w.quiet()
		meanwhile(w, c)
		w.standby = paused
		w.crash()
		w.restart()
		if !slices.Equal(c.list(dir), []string{"f1", "f2"}) {
			t.Errorf("%s: the directory has %q", name, c.list(dir))
		}
		if n := paused.Overtaken(); (n > 0) != (name == "trimmed") {
			t.Errorf("%s: the standby fell behind %d times", name, n)
		}
	}
}

// Large xattrs are journaled as edits. A late standby never sees the list that they apply to.
func TestStandbyFollowsEditsOfLargeLists(t *testing.T) {
	for _, late := range []bool{false, true} {
		w := newWorld(t, 1)
		w.startStandby()
		c := w.client()
		f := c.create(root, "f")
		for i := range 6 {
			c.must(&wire.Request{Op: wire.OpSetxattr, Ino: f, Xname: fmt.Sprint("user.", i), Xval: make([]byte, 3000)})
			if i < 5 {
				w.fillJournal(c)
			}
			if late && i == 1 {
				w.startStandby()
			}
		}
		w.quiet()
		w.crash()
		w.restart()
		if len(w.r.cache.Inode(f).Rec.Xattrs) != 6 {
			t.Errorf("late %v: %d xattrs", late, len(w.r.cache.Inode(f).Rec.Xattrs))
		}
	}
}

// A client may die with the rank after writing past the size that the rank knows.
func TestWarmSuccessorRecoversTheSizeOfADeadWriter(t *testing.T) {
	w := newWorld(t, 1)
	w.startStandby()
	writer, reader := w.client(), w.client()
	f := writer.must(&wire.Request{Op: wire.OpCreate, Ino: root, Name: "f", Mode: 0o644, Want: caps.FileWr}).Target.Ino
	w.fillJournal(writer)
	w.write(wire.DataObject(w.cfg.DataPool, f, 0), 0, []byte("hello"))
	writer.gone = true
	w.crash()
	w.restart()
	if reader.stat(f).Size != 5 {
		t.Errorf("size %d", reader.stat(f).Size)
	}
}

func TestGrantsOfIdleCapsFollowInTheBackground(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.GrantBatch = 2
	c, other := w.client(), w.client()
	files := c.createMany(root, 10)
	w.quiet()
	old := c.caps[files[9]]
	w.crash()
	w.restart()
	granted := func() (n int) {
		w.quiet()
		for _, f := range files {
			if c.caps[f] != nil {
				n++
			}
		}
		return n
	}
	if n := granted(); n != 2 {
		t.Fatalf("%d caps were granted at once", n)
	}
	c.post(0, &wire.CapUpdate{Ino: files[9], CapID: old.ID, Retained: old.Pending, Wanted: caps.FileRd})
	other.must(&wire.Request{Op: wire.OpSetxattr, Ino: files[8], Xname: "user.x", Xval: []byte("1")})
	granted()
	if c.caps[files[9]] == nil || c.caps[files[8]] == nil {
		t.Errorf("an update and a revoke left the caps %v and %v", c.caps[files[9]], c.caps[files[8]])
	}
	for range 4 {
		w.tick(10e6)
	}
	if n := granted(); n != len(files) {
		t.Errorf("%d caps were granted in the end", n)
	}
}

// While dirfrags cannot be written, updates stop at the journal length that the budget allows.
func TestRecoveryBudgetLimitsTheJournal(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.RecoveryNs, w.cfg.SegmentBytes, w.cfg.MaxSegments = 5e6, 0, 0
	w.crash()
	w.restart()
	c := w.client()
	c.list(root) // so that the creates need no read
	c.create(root, "first")
	var tid wire.Tid
	for i := 0; i < 2000 && (tid == 0 || c.replies[tid] != nil); i++ {
		tid = c.ask(&wire.Request{Op: wire.OpCreate, Ino: root, Name: fmt.Sprint("f", i), Mode: 0o644})
		for len(w.inbox)+len(w.writes) > 0 {
			if len(w.writes) > 0 {
				w.endWrite(0)
				continue
			}
			ev := w.inbox[0]
			w.inbox = w.inbox[1:]
			w.step(ev)
		}
	}
	limit := w.cfg.budget().JournalBytes()
	if e := w.r.RecoveryEstimate(); e.JournalBytes > limit || e.JournalBytes < limit/2 || e.Millis == 0 || e.Millis > e.BudgetMillis {
		t.Errorf("%+v with a limit of %d bytes", e, limit)
	}
	c.wait(tid)
}

// The successor reads the last segment again, for its tables. Their rows of past exports must not drop
// what has come back and changed since.
func TestWarmSuccessorKeepsChangesInAReturnedSubtree(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, w := rk.user(), rk.w[0]
	w.startStandby()
	top := u.mkdir(root, "top")
	sub := u.mkdir(top, "sub")
	u.pin(sub, 1)
	u.pin(top, 1)
	u.pin(sub, -1)
	u.pin(top, 0)
	u.create(sub, "f")
	// Before its statistics are propagated, the journal has no record of sub itself.
	w.until("the create is durable", func() bool { return len(u.c[0].unsafe) == 0 })
	for !w.follow() {
	}
	w.crash()
	if got := u.list(sub); len(got) != 1 {
		t.Errorf("the directory has %q", got)
	}
}
