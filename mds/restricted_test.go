package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// tenancy is three ranks, each with a directory inside and one outside the path /home/a.
type tenancy struct {
	*ranks
	admin, tenant   *user
	home, top       wire.Ino
	inside, outside [3]wire.Ino
	own, foreign    [3]wire.Ino // the file "f" of each
}

func withTenancy(t *testing.T, test func(*testing.T, *tenancy)) {
	for seed := range int64(4) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			rk := newRanks(t, seed, 3)
			w := &tenancy{ranks: rk, admin: rk.user(), tenant: rk.userWith(&wire.Identity{Path: "/home/a"})}
			w.home = w.admin.mkdir(root, "home")
			w.pinTo(w.home, int(seed%3))
			w.top = w.admin.mkdir(w.home, "a")
			other := w.admin.mkdir(w.home, "ab")
			for i := range 3 {
				w.inside[i], w.outside[i] = w.admin.mkdir(w.top, fmt.Sprint(i)), w.admin.mkdir(other, fmt.Sprint(i))
				w.pinTo(w.inside[i], i)
				w.pinTo(w.outside[i], i)
				w.own[i], w.foreign[i] = w.tenant.create(w.inside[i], "f"), w.admin.create(w.outside[i], "f")
			}
			test(t, w)
		})
	}
}

func (w *tenancy) pinTo(dir wire.Ino, rank int) {
	if rep := w.admin.pin(dir, rank); rep.Errno != 0 {
		w.t.Fatalf("pin %v: errno %d", dir, rep.Errno)
	}
}

// failOver replaces all ranks at once. claims runs before the clients reconnect.
func (w *tenancy) failOver(claims func()) {
	w.w[0].quiet()
	for _, x := range w.w {
		x.crash()
	}
	for _, x := range w.w {
		x.nextLife()
	}
	for _, x := range w.w {
		x.until("reconnect", func() bool { return x.r.env.State == clustermap.RankReconnect })
	}
	claims()
	for _, x := range w.w {
		for _, c := range x.clients {
			c.reconnect()
		}
	}
	for _, x := range w.w {
		x.until("active", func() bool { return x.r.env.Active() })
	}
}

func getattrOf(ino wire.Ino) *wire.Request {
	return &wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAll}
}

// everyOperation yields a request about ino for each operation but statfs.
func everyOperation(ino wire.Ino) (list []*wire.Request) {
	for op := range wire.Op(255) {
		if op.OnSnapshots() && op != wire.OpSnapRead { // they go to rank 0
			list = append(list, &wire.Request{Op: op, Ino: root, Snap: &wire.SnapRequest{Dir: ino, Name: "s", Nonce: 1}})
		} else if New(Config{}).requests.Handler(op) != nil && op != wire.OpStatfs {
			list = append(list, &wire.Request{Op: op, Ino: ino, Name: "f", NewDir: ino, NewName: "g", Other: ino,
				Xname: "user.x", Lock: wire.FileLock{Type: wire.LockRead}})
		}
	}
	return list
}

func TestPathKeyCannotNameInodesOutside(t *testing.T) {
	withTenancy(t, func(_ *testing.T, w *tenancy) {
		for round := range 2 {
			for i := range 3 {
				for _, m := range append(everyOperation(w.outside[i]), everyOperation(w.foreign[i])...) {
					w.tenant.fails(m, eACCES)
				}
				w.tenant.fails(&wire.Request{Op: wire.OpLookup, Ino: w.foreign[i], Name: "."}, eSTALE)
				w.tenant.must(&wire.Request{Op: wire.OpLookup, Ino: w.inside[i], Name: ".."})
				for j := range 3 {
					name := fmt.Sprint(round, i, j)
					w.tenant.fails(&wire.Request{Op: wire.OpLink, Ino: w.inside[i], Name: name, Other: w.foreign[j]}, eACCES)
					w.tenant.must(&wire.Request{Op: wire.OpLink, Ino: w.inside[i], Name: name, Other: w.own[j]})
					w.tenant.fails(&wire.Request{Op: wire.OpRename, Ino: w.inside[i], Name: name, NewDir: w.outside[j], NewName: "f"}, eACCES)
					w.tenant.must(&wire.Request{Op: wire.OpRename, Ino: w.inside[i], Name: name, NewDir: w.inside[j], NewName: name + "'"})
				}
			}
			w.failOver(func() {})
		}
	})
}

func TestAncestorsShowOnlyTheWayToThePath(t *testing.T) {
	withTenancy(t, func(t *testing.T, w *tenancy) {
		if w.tenant.lookup(w.tenant.lookup(root, "home"), "a") != w.top {
			t.Error("the path does not resolve")
		}
		w.tenant.fails(&wire.Request{Op: wire.OpLookup, Ino: w.top, Name: ".."}, eSTALE)
		w.tenant.fails(&wire.Request{Op: wire.OpRmdir, Ino: w.home, Name: "a"}, eACCES)
		for _, m := range append(everyOperation(root), everyOperation(w.home)...) {
			if m.Op == wire.OpQuota {
				m.Quota = &wire.QuotaRequest{Usage: true}
				if got := w.tenant.must(m).Quota; !got.Used.IsZero() {
					t.Errorf("an ancestor without a quota shows %+v", got)
				}
			} else if m.Op != wire.OpGetattr {
				w.tenant.fails(m, eACCES)
			} else if st := w.tenant.must(m).Target; st.Attr != confine.AncestorStat(m.Ino, record.ModeDir).Attr {
				t.Errorf("ancestor shows %+v", st)
			}
		}
		for _, c := range w.tenant.c {
			if c.caps[root] != nil || c.caps[w.home] != nil {
				t.Error("the key has a cap on an ancestor")
			}
		}
	})
}

func TestPathFollowsLinksAndRenames(t *testing.T) {
	withTenancy(t, func(t *testing.T, w *tenancy) {
		for i := range 3 {
			next := (i + 1) % 3
			w.admin.must(&wire.Request{Op: wire.OpLink, Ino: w.inside[next], Name: "l", Other: w.foreign[i]})
			w.tenant.must(getattrOf(w.foreign[i]))
			w.admin.must(&wire.Request{Op: wire.OpUnlink, Ino: w.inside[next], Name: "l"})
			w.w[0].quiet() // the commit reaches the file's rank
			w.tenant.fails(getattrOf(w.foreign[i]), eACCES)
		}
		for i, c := range w.tenant.c {
			late := wire.Time{Sec: 1 << 32}
			w.tenant.must(&wire.Request{Op: wire.OpAtime, Ino: w.own[i],
				Atimes: []wire.AtimeUpdate{{Ino: w.own[i], Atime: late}, {Ino: w.foreign[i], Atime: late, Strict: true}}})
			if w.admin.must(getattrOf(w.foreign[i])).Target.Attr.Atime == late {
				t.Error("an atime outside the path was set")
			}
			file := w.admin.create(w.inside[i], "seen")
			held := w.tenant.must(getattrOf(file)).Target.Cap
			w.admin.must(&wire.Request{Op: wire.OpRename, Ino: w.top, Name: fmt.Sprint(i), NewDir: w.outside[0], NewName: fmt.Sprint(i)})
			c.w.quiet()
			w.tenant.fails(getattrOf(file), eACCES)
			w.lookAbove()
			c.post(0, &wire.CapUpdate{Ino: file, CapID: held.ID, Seq: held.Seq, Retained: held.Pending, Wanted: caps.FileWr})
			c.w.quiet()
			if c.caps[file].Pending&caps.FileWr != 0 {
				t.Error("a cap update got Fw outside the path")
			}
		}
	})
}

func TestUnlinkedFilesStayWithTheirKeys(t *testing.T) {
	withTenancy(t, func(_ *testing.T, w *tenancy) {
		tmp := w.tenant.must(&wire.Request{Op: wire.OpTmpfile, Ino: w.inside[1]}).Target.Ino
		w.admin.must(&wire.Request{Op: wire.OpUnlink, Ino: w.inside[1], Name: "f"})
		w.admin.must(&wire.Request{Op: wire.OpUnlink, Ino: w.outside[1], Name: "f"})
		w.failOver(func() { w.tenant.c[1].caps[w.foreign[1]] = &wire.Cap{Pending: caps.Pin} })
		w.tenant.must(getattrOf(w.own[1]))
		w.admin.must(getattrOf(w.foreign[1]))
		w.tenant.fails(getattrOf(w.foreign[1]), eSTALE)
		w.tenant.fails(&wire.Request{Op: wire.OpLink, Ino: w.inside[2], Name: "l", Other: w.foreign[1]}, eSTALE)
		w.tenant.must(&wire.Request{Op: wire.OpLink, Ino: w.inside[2], Name: "l", Other: tmp})
	})
}

func TestReconnectClaimsAreConfined(t *testing.T) {
	withTenancy(t, func(t *testing.T, w *tenancy) {
		lock := wire.FileLock{Type: wire.LockWrite, End: 9, Owner: 1, Ticket: 1}
		w.failOver(func() {
			for i, c := range w.tenant.c {
				c.caps[w.foreign[i]] = &wire.Cap{Pending: caps.AllShared}
				c.post(0, &wire.Reconnect{Locks: []wire.ReconnectLock{{Ino: w.own[i], Lock: lock}, {Ino: w.foreign[i], Lock: lock}}})
				c.ask(&wire.Request{Op: wire.OpUnlink, Flags: wire.ReqReplay, Ino: w.outside[i], Name: "f"})
				c.ask(&wire.Request{Op: wire.OpCreate, Flags: wire.ReqReplay, Ino: w.inside[i], Name: "new", GivenIno: w.foreign[0]})
			}
		})
		for i, c := range w.tenant.c {
			if a := w.admin.must(getattrOf(w.foreign[i])).Target.Attr; a.Nlink != 1 {
				t.Errorf("rank %d replayed a change outside the path: %+v", i, a)
			}
			if ino := w.admin.lookup(w.inside[i], "new"); ino == 0 || ino == w.foreign[0] {
				t.Errorf("rank %d gave the replayed create the number %v", i, ino)
			}
			for j, ino := range []wire.Ino{w.own[i], w.foreign[i]} {
				locked := w.admin.must(&wire.Request{Op: wire.OpGetlk, Ino: ino, Lock: lock}).Lock.Type != wire.LockUnlock
				hasCap := c.w.r.cache.Inode(ino).Caps.Get(uint64(c.key)) != nil
				if inside := j == 0; locked != inside || hasCap != inside {
					t.Errorf("rank %d, inside %v: lock %v, cap %v", i, inside, locked, hasCap)
				}
			}
		}
	})
}

func TestReplayedFlushesAreConfined(t *testing.T) {
	withTenancy(t, func(t *testing.T, w *tenancy) {
		late := wire.Time{Sec: 1 << 32}
		w.failOver(func() {
			for i, c := range w.tenant.c {
				c.post(0, &wire.CapUpdate{Ino: w.foreign[i], Replay: true, Dirty: caps.FileWr, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: late}})
			}
		})
		for i, c := range w.tenant.c {
			if a := w.admin.must(getattrOf(w.foreign[i])).Target.Attr; a.Mtime == late || c.w.r.sessions.Evictions() != 1 {
				t.Errorf("rank %d has not refused a flush outside the path: %+v", i, a)
			}
		}
	})
}

func TestRankRecoversPathKeysWhileAnotherIsDown(t *testing.T) {
	withTenancy(t, func(t *testing.T, w *tenancy) {
		w.w[0].quiet()
		w.w[0].alone = true // it gets no successor
		w.w[0].crash()
		w.w[1].crash()
		w.w[1].restart()
		if in := w.w[1].r.cache.Inode(w.own[1]); in == nil || in.Caps.Get(uint64(w.tenant.c[1].key)) == nil {
			t.Error("the key has lost its cap")
		}
	})
}

func TestReadOnlyKeyChangesNothing(t *testing.T) {
	w := newWorld(t, 1)
	admin, c := w.client(), w.clientWith(&wire.Identity{ReadOnly: true})
	file := admin.create(root, "f")
	before := admin.stat(file)
	for _, m := range everyOperation(file) {
		m.Want = caps.FileWr
		if m.Op.Mutates() || m.Op == wire.OpAtime || m.Op == wire.OpOpen {
			c.fails(m, eROFS)
		}
	}
	held := c.must(&wire.Request{Op: wire.OpLookup, Ino: root, Name: "f", Want: caps.FileMask}).Target.Cap
	c.post(0, &wire.CapUpdate{Ino: file, CapID: held.ID, Seq: held.Seq, Retained: held.Pending, Wanted: caps.FileMask})
	c.post(0, &wire.CapUpdate{Ino: file, Replay: true, Dirty: caps.FileWr, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: wire.Time{Sec: 1 << 32}}})
	w.quiet()
	if bits := c.caps[file].Pending; bits&confine.WriteCaps != 0 || admin.stat(file) != before {
		t.Errorf("caps %v, attributes %+v", bits, admin.stat(file))
	}
}

func TestRankSquashesRoot(t *testing.T) {
	w := newWorld(t, 1)
	admin, c := w.client(), w.clientWith(&wire.Identity{RootSquash: true})
	tmp := admin.must(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: "tmp", Mode: 0o3777}).Target.Ino
	private := admin.must(&wire.Request{Op: wire.OpMkdir, Ino: root, Name: "private", Mode: 0o770}).Target.Ino
	secret := admin.must(&wire.Request{Op: wire.OpCreate, Ino: tmp, Name: "secret", Mode: 0o600}).Target.Ino
	own := c.must(&wire.Request{Op: wire.OpCreate, Ino: tmp, Name: "own", Mode: 0o6755}).Target
	if own.Attr.UID != wire.Nobody || own.Attr.Mode&record.ModeSGID != 0 {
		t.Errorf("root created %+v", own.Attr)
	}
	for _, m := range []*wire.Request{
		{Op: wire.OpOpen, Ino: secret, Want: caps.FileRd},
		{Op: wire.OpCreate, Ino: tmp, Name: "secret", Want: caps.FileWr},
		{Op: wire.OpSetattr, Ino: secret, Set: wire.SetSize},
		{Op: wire.OpLookup, Ino: private, Name: "x"},
		{Op: wire.OpReaddir, Ino: private},
		{Op: wire.OpMkdir, Ino: private, Name: "x"},
		{Op: wire.OpRename, Ino: tmp, Name: "own", NewDir: private, NewName: "x"},
	} {
		c.fails(m, eACCES)
	}
	for _, m := range []*wire.Request{
		{Op: wire.OpSetattr, Ino: secret, Set: wire.SetMode},
		{Op: wire.OpSetxattr, Ino: secret, Xname: record.XattrACLAccess},
		{Op: wire.OpSetxattr, Ino: own.Ino, Xname: "security.capability"},
		{Op: wire.OpSetxattr, Ino: own.Ino, Xname: "security.capability", Xval: fileCaps(0)},
		{Op: wire.OpSetxattr, Ino: secret, Xname: "security.capability", Xval: fileCaps(7)},
		{Op: wire.OpSetxattr, Ino: own.Ino, InodeFlags: new(wire.InodeImmutable)},
		{Op: wire.OpMknod, Ino: tmp, Name: "disk", Mode: record.ModeBlock},
		{Op: wire.OpUnlink, Ino: tmp, Name: "secret"},
		{Op: wire.OpRename, Ino: tmp, Name: "own", NewDir: tmp, NewName: "secret"},
	} {
		c.fails(m, ePERM)
	}
	c.fails(&wire.Request{Op: wire.OpSetattr, Ino: own.Ino, Set: wire.SetUID, Attr: wire.SetAttr{UID: 7}}, ePERM)
	w.r.sessions.Get(uint64(c.key)).Features |= wire.ClientChecksChown
	c.fails(&wire.Request{Op: wire.OpSetattr, Ino: own.Ino, Set: wire.SetUID}, ePERM)
	c.fails(&wire.Request{Op: wire.OpSetattr, Ino: secret, Set: wire.SetUID, Attr: wire.SetAttr{UID: 7}}, ePERM)
	c.must(&wire.Request{Op: wire.OpSetattr, Ino: own.Ino, Set: wire.SetUID, Attr: wire.SetAttr{UID: 7}})
	c.must(&wire.Request{Op: wire.OpSetxattr, Ino: own.Ino, Xname: "security.capability", Xval: fileCaps(7)})
}

// fileCaps returns capabilities of revision 3 for a user namespace with the given root.
func fileCaps(rootID byte) []byte { return []byte{3: 3, 4: 1, 20: rootID, 23: 0} }
