package mds

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// What a rename over a bound is about changes between the survey and the decision. It is surveyed again, as for any other race of
// names: who asked for it hears what some order of all that explains, and never that something is stale.

// wakes lets a passive client give up the names that it was asked for.
func (c *client) wakes() {
	c.passive = false
	for _, m := range c.msgs {
		if l, is := m.(*wire.LeaseRevoke); is {
			c.post(0, &wire.LeaseAck{Dir: l.Dir, Name: l.Name, Seq: l.Seq})
		}
	}
}

// The directories above the place that a directory is renamed to are others by then, and one of those before is no more.
func TestTheWayUpChangesWhileARenameWaits(t *testing.T) {
	for _, flags := range []uint32{0, wire.RenameExchange} {
		w := newPactWorld(t, 1, 2)
		x := w.u.mkdir(w.d[0], "x")
		y := w.u.mkdir(w.d[1], "y")
		w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[1], Name: "y", NewDir: x, NewName: "y"})
		z := w.u.mkdir(w.d[0], "z")
		w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "z", NewDir: y, NewName: "z"})
		w.u.create(z, "old")
		s := w.u.mkdir(root, "s")
		m := &wire.Request{Op: wire.OpRename, Ino: root, Name: "s", NewDir: z, NewName: "t"}
		if flags != 0 {
			m.NewName, m.RenameFlags = "old", flags
		}
		w.rk.rest()
		w.v.lookup(root, "s")
		w.v.c[0].passive = true // it keeps the name for a while
		c := w.u.c[0]
		tid := c.ask(m)
		for w.rk.progress() {
		}
		if w.rk.w[0].r.txns.Voting() != 1 || c.replies[tid] != nil {
			t.Fatal("it does not wait")
		}
		o := w.rk.user()
		o.at = w.u.at
		o.must(&wire.Request{Op: wire.OpRename, Ino: x, Name: "y", NewDir: w.d[1], NewName: "y"})
		o.must(&wire.Request{Op: wire.OpRmdir, Ino: w.d[0], Name: "x"})
		for w.rk.progress() {
		}
		w.rk.w[0].hold = true // so that it is being removed all the while
		o.create(w.d[0], "more")
		w.rk.w[0].r.strays.Hold(0, 0)
		w.u.c[0].drop(x)
		w.rk.w[0].until("it to be removed", func() bool { in := w.rk.w[0].r.cache.Inode(x); return in == nil || in.Purging })
		w.v.c[0].wakes()
		for w.rk.progress() {
		}
		w.rk.w[0].hold = false
		if rep := c.wait(tid); rep.Errno != 0 {
			t.Fatalf("flags %d: errno %d", flags, rep.Errno)
		}
		if got := w.u.lookup(z, m.NewName); got != s {
			t.Errorf("flags %d: it leads to %v, not %v", flags, got, s)
		}
		w.sound("in the end")
	}
}

// What a name of another rank led to is a file of the rank that is asked, and is removed while that one still asks for the way up.
func TestAFileIsRemovedWhileItsExchangeIsSurveyed(t *testing.T) {
	w := newPactWorld(t, 1, 3)
	g, h := w.u.mkdir(w.d[2], "g"), w.u.mkdir(w.d[1], "h")
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[2], Name: "g", NewDir: w.d[0], NewName: "g"})
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[1], Name: "h", NewDir: g, NewName: "h"})
	f := w.u.create(w.d[0], "f")
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "f", NewDir: h, NewName: "f"})
	s := w.u.mkdir(root, "s")
	w.rk.rest()
	r, from := w.rk.w[0].r, [2]wire.Rank{2, 0}
	found := false
	w.rk.crash = func(int) bool { // mds.2 takes its time to say what is above
		for _, m := range w.rk.mail[[2]wire.Rank{1, 0}] {
			if vote, is := m.(*wire.Prepared); is && vote.Found.Ino == f {
				found = true
			}
		}
		if len(w.rk.mail[from]) == 0 || r.txns.Voting() == 0 || !found {
			return false
		}
		_, is := w.rk.mail[from][0].(*wire.Climbed)
		return is && strings.Contains(w.rk.log[len(w.rk.log)-1], "wire.Climbed at mds.0")
	}
	c := w.u.c[0]
	tid := c.ask(&wire.Request{Op: wire.OpRename, Ino: root, Name: "s", NewDir: h, NewName: "f", RenameFlags: wire.RenameExchange})
	for range 1000 {
		w.rk.progress()
	}
	if r.txns.Voting() != 1 || !strings.Contains(fmt.Sprint(r.Why()), "mds rank 2 to say what is above") {
		t.Fatal("it does not wait")
	}
	r.strays.Hold(0, 0)
	o := w.rk.user()
	o.at = w.u.at
	o.must(&wire.Request{Op: wire.OpUnlink, Ino: h, Name: "f"})
	c.drop(f)
	for i := 0; r.cache.Inode(f) != nil; i++ {
		if i == 5000 {
			t.Fatal("it stays")
		}
		w.rk.progress()
	}
	w.rk.crash = nil
	if rep := c.wait(tid); rep.Errno != uint32(eNOENT) {
		t.Errorf("errno %d", rep.Errno)
	}
	if got := w.u.lookup(root, "s"); got != s {
		t.Errorf("the other name leads to %v, not %v", got, s)
	}
	w.sound("in the end")
}
