package mds

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// handOver lets a rank hand a directory over by itself and returns how it ended; died: with the rank's life.
func (rk *ranks) handOver(from, to wire.Rank, ino wire.Ino) (e errno.Code, died bool) {
	rk.t.Helper()
	w := rk.w[from]
	w.until("a holder", func() bool { return !w.dead && w.r.State() == clustermap.RankActive })
	life, ended := w.r, false
	w.r.migrator.Start(migrate.Move{Ino: ino, To: to, Why: "a test"}, func(how errno.Code) { e, ended = how, true })
	w.step(Event{Kind: Tick})
	w.until(fmt.Sprintf("hand-over to mds.%d", to), func() bool { return ended || w.r != life || w.dead })
	return e, !ended
}

// handOverAtLast wishes for it until it is so, whoever dies meanwhile.
func (rk *ranks) handOverAtLast(from, to wire.Rank, ino wire.Ino) {
	rk.t.Helper()
	for range 5 {
		if e, died := rk.handOver(from, to, ino); !died && (e == ok || e == eSTALE) {
			return
		}
	}
	rk.t.Fatalf("%v never comes to mds.%d", ino, to)
}

// A rank hands a directory that is in use over by itself. Nobody has pinned it, and whoever has it may hand it
// on, also to a rank that has not its name, or back.
func TestARankHandsADirectoryOver(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	in := rk.fill(u, v, d)
	at := wire.Rank(0)
	for _, to := range []wire.Rank{1, 2, 0, 0, 2, 1, 0} {
		if e, _ := rk.handOver(at, to, d); e != ok {
			t.Fatalf("from mds.%d to mds.%d: errno %d", at, to, e)
		}
		rk.rest()
		if own := rk.owner(d); own != to {
			t.Fatalf("from mds.%d to mds.%d: mds.%d has it", at, to, own)
		}
		in.check(v, to)
		v.must(&wire.Request{Op: wire.OpSetattr, Ino: in.h, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600 | uint32(to)}})
		if got := u.vxattr(d, pinXattr); got != "-1" {
			t.Errorf("pin %q", got)
		}
		at = to
	}
	u.pin(d, 1)
	rk.rest()
	for _, to := range []wire.Rank{2, 0} { // a person's wish outlives it
		rk.handOver(rk.owner(d), to, d)
		rk.rest()
		if got := u.vxattr(d, pinXattr); rk.owner(d) != to || got != "1" {
			t.Errorf("pin %q, owner mds.%d, not %d", got, rk.owner(d), to)
		}
	}
	rk.fsck("in the end")
}

// What cannot be handed over stays, and who wanted it hears why.
func TestAHandOverIsRefused(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	d, f := u.mkdir(root, "d"), u.create(root, "f")
	gone := u.mkdir(root, "gone")
	u.must(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "gone"})
	rk.rest()
	for _, c := range []struct {
		ino  wire.Ino
		to   wire.Rank
		want errno.Code
	}{{root, 1, eINVAL}, {f, 1, eINVAL}, {d, 2, eINVAL}, {gone, 1, eSTALE}, {d, 1, ok}, {d, 1, eSTALE}} {
		if e, _ := rk.handOver(0, c.to, c.ino); e != c.want {
			t.Errorf("%v to mds.%d: errno %d, want %d", c.ino, c.to, e, c.want)
		}
	}
	rk.rest()
	down := rk.fsmap.Clone()
	in := down.Ranks[0]
	in.State = clustermap.RankReplay
	down.Ranks[0] = in
	rk.w[1].step(Event{Kind: Maps, FSMap: down})
	if e, _ := rk.handOver(1, 0, d); e != eAGAIN {
		t.Errorf("to a rank that is failing over: errno %d", e)
	}
	rk.fsck("in the end")
}

// `capstan why` names a rank's own hand-over, and what it is for.
func TestAHandOverSaysWhatItIsFor(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	d := u.mkdir(root, "d")
	rk.fill(u, u, d)
	rk.rest()
	u.c[0].passive = true
	w := rk.w[0]
	w.r.migrator.Start(migrate.Move{Ino: d, To: 1, Why: "rank 0 is busier"}, func(errno.Code) {})
	w.step(Event{Kind: Tick})
	w.until("the freeze", func() bool { return w.r.subtrees.FrozenBy(w.r.cache.Inode(d)) != nil })
	u.c[0].ask(&wire.Request{Op: wire.OpGetattr, Ino: d})
	w.until("a stat that waits", func() bool { return len(w.r.Why()) > 1 && w.r.Why()[0].Op == "getattr" })
	if got := w.r.Why()[0].On[0].Text; !strings.Contains(got, "to mds.1: rank 0 is busier") {
		t.Errorf("it waits for %q", got)
	}
}

// What nobody uses comes back before the freeze, while everything goes on; the freeze waits for what is open only.
func TestIdleCapsComeBackBeforeTheFreeze(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	in := rk.fill(u, v, d)
	var files []wire.Ino
	for i := range 40 {
		files = append(files, u.create(in.sub, fmt.Sprint("f", i)))
		v.at[files[i]] = 0
		v.must(&wire.Request{Op: wire.OpGetattr, Ino: files[i], Mask: wire.MaskAll})
	}
	rk.rest()
	r := rk.w[0].r
	r.migrator.Start(migrate.Move{Ino: d, To: 1, Why: "a test"}, func(errno.Code) {})
	rk.w[0].step(Event{Kind: Tick})
	rk.w[0].until("ease", func() bool { return r.migrator.Phase(d) == migrate.Recalling })
	v.must(&wire.Request{Op: wire.OpGetattr, Ino: files[7], Mask: wire.MaskAll}) // all goes on
	v.must(&wire.Request{Op: wire.OpSetattr, Ino: files[7], Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o600}})
	rk.w[0].until("freeze", func() bool { return r.cache.Inode(d) == nil || r.cache.Inode(d).Frozen })
	for _, ino := range files {
		for _, rec := range r.cache.Inode(ino).Caps.All() {
			if rec.Issued&^(caps.Pin|caps.AllShared|caps.FileRd|caps.FileCache) == 0 && rec.Issued&^caps.Pin&^rec.Wanted != 0 {
				t.Fatalf("%v is frozen, and client %d has %v of it", ino, rec.Client, rec.Issued)
			}
		}
	}
	if len(r.cache.DirtyDirs()) > 3 {
		t.Errorf("%d directories are dirty", len(r.cache.DirtyDirs()))
	}
	rk.rest()
	in.check(v, 1)
	rk.fsck("in the end")
}

// A kernel cannot forget a name while a change of its own mount waits in the directory, and in the freeze all changes wait. So
// nobody has a right to names when it begins, whatever is asked for and made before.
func TestNoNameIsTrustedWhenTheFreezeBegins(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	sub := u.mkdir(d, "sub")
	u.create(sub, "f")
	rk.rest()
	w, c := rk.w[0], u.c[0]
	c.keeps = sub
	u.must(&wire.Request{Op: wire.OpGetattr, Ino: sub, Mask: wire.MaskAll})
	w.r.migrator.Start(migrate.Move{Ino: d, To: 1, Why: "a test"}, func(errno.Code) {})
	w.step(Event{Kind: Tick})
	dirs := []wire.Ino{d, sub}
	frozen := func() bool { return w.r.cache.Inode(d) == nil || w.r.cache.Inode(d).Frozen }
	w.until("Fs to be asked for", func() bool { return !c.caps[sub].Pending.Has(caps.FileShared) })
	for range 20 { // its answer takes a while, and keeps a name of which the kernel was told
		w.tick(1e6)
	}
	cp := c.caps[sub]
	c.keeps = 0
	c.post(0, &wire.CapUpdate{Ino: sub, CapID: cp.ID, Seq: cp.Seq, Mseq: cp.Mseq, Retained: cp.Pending, Names: []string{"f"}})
	eased := 0
	for _, x := range []*user{u, v} {
		x.at[d], x.at[sub] = 0, 0
	}
	w.until("the freeze", func() bool {
		if w.r.migrator.Phase(d) > migrate.Reading && !frozen() && eased < 20 {
			eased++
			for _, x := range []*user{u, v} {
				for _, in := range dirs {
					x.c[0].ask(&wire.Request{Op: wire.OpGetattr, Ino: in, Mask: wire.MaskAll})
					x.c[0].ask(&wire.Request{Op: wire.OpLookup, Ino: in, Name: "f"})
					x.c[0].ask(&wire.Request{Op: wire.OpReaddir, Ino: in, Max: 10})
				}
			}
		}
		return frozen()
	})
	if eased == 0 {
		t.Fatal("nothing was asked for before the freeze")
	}
	for _, ino := range dirs {
		in := w.r.cache.Inode(ino)
		for _, rec := range in.Caps.All() {
			if rec.Issued.Has(caps.FileShared) {
				t.Errorf("client %d has %v of %v", rec.Client, rec.Issued, in)
			}
		}
		for _, dn := range in.Dir().All {
			if len(dn.Leases()) > 0 {
				t.Errorf("%v has %d leases", dn, len(dn.Leases()))
			}
		}
	}
	rk.rest()
	rk.fsck("in the end")
}

// What would stand still for too long goes on where it is; a pin takes its time.
func TestAHandOverKeepsToTheFreezeBudget(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	d := u.mkdir(root, "d")
	f := u.create(d, "f")
	u.must(&wire.Request{Op: wire.OpOpen, Ino: f, Want: caps.FileRd | caps.FileWr})
	rk.rest()
	rk.w[0].r.migrator.Config.FreezeNs = 200e6
	u.c[0].passive = true // its client does not give back what it has open
	began := rk.w[0].now
	if e, _ := rk.handOver(0, 1, d); e != eTIMEDOUT {
		t.Fatalf("errno %d", e)
	}
	r := rk.w[0].r
	if c := r.Freezes(); c.GaveUp != 1 || c.Moved != 0 || c.LongestNs > 400e6 || rk.w[0].now-began > 12e9 {
		t.Errorf("%+v after %d ms", c, (rk.w[0].now-began)/1e6)
	}
	if rk.owner(d) != 0 || r.cache.Inode(d).Frozen || r.cache.Inode(d).Freezing {
		t.Error("it does not go on")
	}
	u.c[0].passive = false
	u.c[0].drop(f)
	u.c[0].drop(d)
	if e, _ := rk.handOver(0, 1, d); e != ok {
		t.Errorf("errno %d", e)
	}
	rk.rest()
	rk.fsck("in the end")
}

// A pin may take as long as it takes, but nobody stands still for all that time: what it waits for may be waiting for them. After
// a while all go on for a moment, and it begins anew.
func TestALongFreezeBeginsAnew(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	f := u.create(d, "f")
	u.must(&wire.Request{Op: wire.OpOpen, Ino: f, Want: caps.FileRd | caps.FileWr})
	rk.rest()
	w := rk.w[0]
	u.c[0].passive = true // its client does not give back what it has open
	pin := v.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
	w.until("the freeze", func() bool { return w.r.cache.Inode(d).Frozen })
	at := w.now
	made := v.c[0].ask(&wire.Request{Op: wire.OpMkdir, Ino: d, Name: "g", Mode: 0o755})
	w.until("a change below it", func() bool {
		if w.now > at+2*migrate.MaxFreezeNs {
			t.Fatal("a mkdir waits as long as the pin")
		}
		w.tick(1e9)
		return v.c[0].replies[made] != nil
	})
	if v.c[0].replies[pin] != nil {
		t.Fatal("the pin is given up")
	}
	u.c[0].passive = false
	u.c[0].drop(f)
	u.c[0].drop(d)
	w.until("the end of the pin", func() bool { return v.c[0].replies[pin] != nil })
	rk.rest()
	if rk.owner(d) != 1 {
		t.Errorf("the directory is at mds.%d", rk.owner(d))
	}
	rk.fsck("in the end")
}

// A client is asked for a little at a time before the freeze, however much it has, and gets nothing back meanwhile that
// the freeze would have to ask for: what it wants itself waits behind its answers.
func TestAClientIsNotAskedForAllAtOnce(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	sub := u.mkdir(d, "sub")
	var f wire.Ino
	for i := range 3 * subtree.MinWindow {
		f = u.create(sub, fmt.Sprint("f", i))
		v.at[f] = 0
		v.must(&wire.Request{Op: wire.OpGetattr, Ino: f, Mask: wire.MaskAll})
	}
	rk.rest()
	for _, x := range []*user{u, v} {
		x.c[0].passive, x.c[0].msgs = true, nil
	}
	w := rk.w[0]
	w.r.migrator.Delay = subtree.Delay{} // there is no line of requests before this rank
	w.r.migrator.Start(migrate.Move{Ino: d, To: 1, Why: "a test"}, func(errno.Code) {})
	w.step(Event{Kind: Tick})
	w.until("ease", func() bool { return w.r.migrator.Phase(d) == migrate.Recalling })
	for range 20 {
		for rk.progress() {
		}
		w.tick(1e6)
	}
	asked := 0
	for _, x := range []*user{u, v} {
		for _, m := range x.c[0].msgs {
			if g, is := m.(*wire.CapGrant); is && g.Op == wire.CapRevoke {
				asked++
			} else if _, is := m.(*wire.LeaseRevoke); is {
				asked++
			}
		}
	}
	if asked < subtree.MinWindow || asked > 2*subtree.MinWindow { // each inode may have two clients
		t.Errorf("%d caps and leases are asked for, and nobody has answered", asked)
	}
	if rep := v.must(&wire.Request{Op: wire.OpLookup, Ino: sub, Name: "f7"}); rep.Lease != nil || rep.Dir != nil && rep.Dir.Cap != nil && rep.Dir.Cap.Pending&^caps.Pin != 0 {
		t.Errorf("a lookup brings %+v", rep)
	}
	for _, x := range []*user{u, v} {
		x.c[0].passive = false
		for ino := range x.c[0].caps {
			x.c[0].drop(ino)
		}
	}
	rk.rest()
	if rk.owner(d) != 1 || v.lookup(sub, "f7") == 0 {
		t.Error("it has not gone")
	}
	rk.fsck("in the end")
}

// What is written to a file that was made while clients give back what is idle goes along. Its client hands the size in
// with its answer, if it is left p: a rank that takes even that does not know the cap, and hears a RELEASE.
func TestAFileMadeBeforeTheFreezeKeepsItsSize(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	other := u.create(d, "idle")
	rk.rest()
	u.c[0].keeps = other // so that it goes on
	w, c := rk.w[0], v.c[0]
	w.r.migrator.Start(migrate.Move{Ino: d, To: 1, Why: "a test"}, func(errno.Code) {})
	w.step(Event{Kind: Tick})
	w.until("ease", func() bool { return w.r.migrator.Phase(d) == migrate.Recalling })
	const want = caps.AuthShared | caps.XattrShared | caps.FileShared | caps.FileWr | caps.FileAppend
	f := v.made(&wire.Request{Op: wire.OpCreate, Ino: d, Name: "f", Mode: 0o644, Want: want})
	if !w.r.subtrees.Freezing(w.r.cache.Inode(f)) || !c.caps[f].Pending.Has(caps.FileWr) {
		t.Fatalf("it is made too late, or cannot be written: %v", c.caps[f].Pending)
	}
	c.keeps = f
	u.c[0].drop(other)
	w.until("the freeze to ask for w", func() bool { return !c.caps[f].Pending.Has(caps.FileWr) })
	cp := c.caps[f]
	if cp.Pending == 0 {
		t.Fatal("it is asked for all that it has")
	}
	c.tid++
	c.post(0, &wire.CapUpdate{Ino: f, CapID: cp.ID, Seq: cp.Seq, Mseq: cp.Mseq, Retained: cp.Pending,
		Dirty: caps.FileWr, Set: wire.SetSize, Attr: wire.SetAttr{Size: 5}, FlushTid: c.tid})
	rk.rest()
	if got := v.must(&wire.Request{Op: wire.OpGetattr, Ino: f, Mask: wire.MaskAll}).Target.Attr.Size; rk.owner(d) != 1 || got != 5 {
		t.Errorf("mds.%d says that it has %d bytes", rk.owner(d), got)
	}
	rk.fsck("in the end")
}
