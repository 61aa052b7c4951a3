package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// undelivered keeps messages of a kind on their way until the function that it returns is called.
func (w *pactWorld) undelivered(what string) (arrive func()) {
	held := true
	w.rk.crash = func(int) bool { return held && strings.HasSuffix(w.rk.log[len(w.rk.log)-1], what) }
	return func() { held = false }
}

// Who renames a file into a directory of another rank's may be answered before that rank hears that it is so. It has
// the directory to itself, and its lock lets it look at it: it must not see it without the file then, nor remove it.
func TestWhoWasAnsweredSeesIt(t *testing.T) {
	t.Parallel()
	for _, m := range []*wire.Request{
		{Op: wire.OpReaddir, Max: 100},
		{Op: wire.OpGetattr, Mask: wire.MaskAll},
		{Op: wire.OpRmdir, Name: "e"},
	} {
		w := newPactWorld(t, 1, 2)
		w.file("d0/f")
		w.dir("d1/e")
		e := w.ino["d1/e"]
		w.rk.rest()
		w.must(&wire.Request{Op: wire.OpGetattr, Ino: e, Mask: wire.MaskAll})
		arrive := w.undelivered("wire.Decided at mds.1")
		w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "f", NewDir: e, NewName: "f"})
		c := w.u.c[1]
		if m.Ino = e; m.Op == wire.OpRmdir {
			m.Ino = w.d[1]
		}
		tid := c.ask(m)
		for range 300 {
			w.rk.progress()
		}
		if rep := c.replies[tid]; rep != nil {
			t.Errorf("%v is answered before it is known: errno %d %+v", m.Op, rep.Errno, rep)
		}
		waits := w.rk.w[1].r.Why()
		if !slices.ContainsFunc(waits, func(x Wait) bool {
			return x.Op == m.Op.String() && strings.Contains(fmt.Sprint(x.On), "mds rank 0 to decide about the rename")
		}) {
			t.Errorf("%v waits for %+v", m.Op, waits)
		}
		arrive()
		rep := c.wait(tid)
		switch m.Op {
		case wire.OpReaddir:
			if len(rep.Entries) != 1 {
				t.Errorf("it lists %v", rep.Entries)
			}
		case wire.OpGetattr:
			if rep.Target.Attr.Size != 1 {
				t.Errorf("it has %d names", rep.Target.Attr.Size)
			}
		case wire.OpRmdir:
			if errno.Code(rep.Errno) != eNOTEMPTY {
				t.Errorf("errno %d", rep.Errno)
			}
		}
		w.rk.crash = nil
		w.sound("in the end")
	}
}

// … nor is it shown as it was, or given to him to be trusted, when he comes by its name.
func TestWhoWasAnsweredIsNotShownWhatWas(t *testing.T) {
	t.Parallel()
	w := newPactWorld(t, 1, 2)
	w.file("d0/f")
	w.dir("d1/e")
	e := w.ino["d1/e"]
	w.rk.rest()
	c := w.u.c[1]
	w.v.create(e, "x") // he cannot trust his cache of it any more
	w.v.must(&wire.Request{Op: wire.OpUnlink, Ino: e, Name: "x"})
	w.rk.rest()
	arrive := w.undelivered("wire.Decided at mds.1")
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "f", NewDir: e, NewName: "f"})
	st := c.wait(c.ask(&wire.Request{Op: wire.OpLookup, Ino: w.d[1], Name: "e"})).Target
	if st.Valid&wire.MaskFile != 0 || st.Cap.Pending.Has(caps.FileShared) {
		t.Errorf("it has %d names, it says, and may be trusted: %v", st.Attr.Size, st.Cap.Pending)
	}
	arrive()
	if rep := w.u.must(&wire.Request{Op: wire.OpGetattr, Ino: e, Mask: wire.MaskAll}); rep.Target.Attr.Size != 1 {
		t.Errorf("it has %d names", rep.Target.Attr.Size)
	}
	w.rk.crash = nil
	w.sound("in the end")
}

// A directory that was empty is promised to go: a rename of another rank's directory takes its name. Who renames has it to himself,
// and makes a file in it just then: that must not be answered and lost.
func TestNothingIsMadeInWhatIsPromisedToGo(t *testing.T) {
	t.Parallel()
	w := newPactWorld(t, 1, 2)
	w.dir("d0/e")
	w.dir("d1/x")
	x := w.ino["d1/x"]
	w.rk.rest()
	w.must(&wire.Request{Op: wire.OpGetattr, Ino: x, Mask: wire.MaskAll})
	arrive := w.undelivered("wire.Decided at mds.1")
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "e", NewDir: w.d[1], NewName: "x"})
	c := w.u.c[1]
	tid := c.ask(&wire.Request{Op: wire.OpCreate, Ino: x, Name: "f", Mode: 0o644})
	for range 300 {
		w.rk.progress()
	}
	if rep := c.replies[tid]; rep != nil {
		t.Errorf("it is answered before it is known: errno %d", rep.Errno)
	}
	if waits := fmt.Sprint(w.rk.w[1].r.Why()); !strings.Contains(waits, "mds rank 0 to decide about the rename") {
		t.Errorf("it waits for %s", waits)
	}
	arrive()
	if rep := c.wait(tid); errno.Code(rep.Errno) != eNOENT && errno.Code(rep.Errno) != eSTALE {
		t.Errorf("errno %d", rep.Errno)
	}
	w.rk.crash = nil
	w.sound("in the end")
}

// A rank comes back and has promised two changes, which were decided meanwhile: while one is done the other one is
// still being looked up.
func TestTwoPromisesAreKeptByTheNextLife(t *testing.T) {
	t.Parallel()
	both := 0
	for seed := int64(1); seed <= 20; seed++ {
		w := newPactWorld(t, seed, 2)
		w.file("d0/f")
		w.file("d0/g")
		w.dir("d1/x")
		w.dir("d1/y")
		w.rk.rest()
		lost := true
		w.rk.crash = func(int) bool { return lost && strings.HasSuffix(w.rk.log[len(w.rk.log)-1], "wire.Decided at mds.1") }
		for _, n := range [][2]string{{"f", "x"}, {"g", "y"}} {
			w.u.c[0].ask(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: n[0], NewDir: w.ino["d1/"+n[1]], NewName: n[0]})
		}
		for range 300 {
			w.rk.progress()
		}
		if r := w.rk.w[1].r; len(r.txns.Parts()) == 2 && r.txns.Parts()[0].Prepared() && r.txns.Parts()[1].Prepared() && w.rk.w[0].r.txns.Coordinator.Len() == 2 {
			both++
		}
		w.rk.w[1].crash()
		lost = false
		w.rk.rest()
		for _, n := range [][2]string{{"f", "x"}, {"g", "y"}} {
			if got := w.v.lookup(w.ino["d1/"+n[1]], n[0]); got != w.ino["d0/"+n[0]] {
				t.Errorf("%s is %v", n[0], got)
			}
		}
		w.rk.crash = nil
		w.sound("in the end")
	}
	if both == 0 {
		t.Error("never had it promised both")
	}
}

// A rank is told to stop when it has hardly begun: it has promised something, and does not know what became of it.
// What others say to it from then on is for the next one, which is told it again.
func TestAStopWhileOthersAreAsked(t *testing.T) {
	t.Parallel()
	w := newPactWorld(t, 1, 2)
	rk := w.rk
	w.file("d0/f")
	w.dir("d0/s")
	rk.rest()
	silent := true
	rk.crash = func(int) bool {
		last := rk.log[len(rk.log)-1]
		return silent && (strings.HasSuffix(last, "wire.Decided at mds.1") || strings.HasSuffix(last, "wire.ExportEnd at mds.1"))
	}
	s := w.ino["d0/s"]
	w.u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: s, Xname: pinXattr, Xval: []byte("1")})
	r := rk.w[1].r
	rk.w[0].until("a directory on its way", func() bool { return r.subtrees.Get(s) != nil && r.subtrees.Get(s).State == record.Importing })
	attempt := r.subtrees.Get(s).Attempt
	part := EncodeRecord(&wire.Prepare{ID: 1, Op: wire.OpUnlink}) // its word is behind the other one
	if err := r.txns.Replay(&record.Transaction{State: record.Prepared, ID: 1, Part: part}); err != nil {
		t.Fatal(err)
	}
	ent := r.updates.Begin()
	ent.Parts = r.txns.Records()
	r.updates.Submit(ent)
	rk.w[1].step(Event{Kind: Tick})
	for range 100 {
		rk.progress()
	}
	rk.w[1].crash()
	rk.w[1].nextLife()
	r = rk.w[1].r
	rk.w[1].until("the journal is read", func() bool { return r.txns.Resolving() })
	rk.w[1].step(Event{Kind: Stop})
	rk.w[1].until("stopped", func() bool { return r.State() == clustermap.RankStopped })
	rk.w[1].step(Event{Kind: FromPeer, Rank: 0, Msg: &wire.ExportEnd{Ino: s, Attempt: attempt, Won: true}})
	silent = false
	rk.w[1].crash()
	rk.rest()
	if rk.crash = nil; w.u.lookup(s, "none") != 0 || w.u.at[s] != 1 {
		t.Errorf("rank %d has it", w.u.at[s])
	}
	w.sound("in the end")
}
