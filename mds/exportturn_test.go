package mds

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A directory is on its way back to the rank that has its name, and is renamed while what is below it still
// comes home: its name is another rank's then, or nobody else's. The pin is answered, and says where it is.
func TestADirectoryOnItsWayIsRenamed(t *testing.T) {
	for _, sc := range []struct {
		pin  int       // what is wished for while it is rank 1's, its name rank 0's
		into wire.Rank // … and comes to be this one's
		own  wire.Rank // who has it in the end
	}{{-1, 1, 1}, {0, 1, 0}, {2, 1, 2}, {-1, 2, 2}, {0, 2, 0}, {2, 2, 2}} {
		rk := newRanks(t, 1, 3)
		u, v := rk.user(), rk.user()
		d, e := u.mkdir(root, "d"), u.mkdir(root, "e")
		f := u.create(d, "f")
		u.pin(d, 1)
		u.pin(e, int(sc.into))
		rk.rest()
		v.at[f] = 1
		v.must(&wire.Request{Op: wire.OpGetattr, Ino: f, Mask: wire.MaskAll})
		r := rk.w[1].r
		v.c[1].passive = true // so that it takes a while
		pinned := false
		c := u.c[1]
		tid := c.ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte(map[int]string{-1: "-1", 0: "0", 2: "2"}[sc.pin])})
		rk.w[1].until("a hand-over that waits", func() bool { return r.migrator.Phase(d) == migrate.Recalling })
		w := rk.user()
		w.at[d], w.at[e] = 1, sc.into
		w.must(&wire.Request{Op: wire.OpRename, Ino: root, Name: "d", NewDir: e, NewName: "d"})
		if r.migrator.Phase(d) != migrate.Recalling {
			t.Fatalf("%+v: it did not wait for that long", sc)
		}
		v.c[1].passive = false
		v.c[1].drop(f)
		rk.w[1].until("an answer", func() bool {
			for _, m := range c.msgs {
				if far, is := m.(*wire.Redirect); is && far.Tid == tid && !pinned {
					u.at[d], pinned = far.Rank, true
				}
			}
			return pinned || c.replies[tid] != nil
		})
		if pinned { // sent on, as clients are
			c.forget(func(q *wire.Request) bool { return q.Tid == tid })
			if rep := u.pin(d, sc.pin); rep.Errno != 0 {
				t.Errorf("%+v: errno %d", sc, rep.Errno)
			}
		} else if c.replies[tid].Errno != 0 {
			t.Errorf("%+v: errno %d", sc, c.replies[tid].Errno)
		}
		rk.rest()
		if rk.oneOwner(u, d); u.at[d] != sc.own {
			t.Errorf("%+v: rank %d has it", sc, u.at[d])
		}
		if u.lookup(e, "d") != d || v.lookup(d, "f") != f {
			t.Errorf("%+v: it is not there", sc)
		}
		rk.fsck("in the end")
	}
}

// A file gets its second name while its directory is handed over, for that was promised before: it is at home in
// links/ then, and stays. The hand-over does not wait for it, and its locks are not held up.
func TestAFileLeavesWhatIsHandedOver(t *testing.T) {
	w := newPactWorld(t, 1, 2)
	rk, u := w.rk, w.u
	w.dir("d1/s")
	s := w.ino["d1/s"]
	f := u.create(s, "f")
	has, waits := u.lock(f, 1, false), w.v
	waits.at[f] = 1
	rk.rest()
	has.look()
	held := true // the decision is on its way
	rk.crash = func(int) bool { return held && strings.HasSuffix(rk.log[len(rk.log)-1], "wire.Decided at mds.1") }
	u.must(&wire.Request{Op: wire.OpLink, Ino: w.d[0], Name: "g", Other: f})
	r, c := rk.w[1].r, u.c[1]
	tid := c.ask(&wire.Request{Op: wire.OpSetxattr, Ino: s, Xname: pinXattr, Xval: []byte("0")})
	rk.w[1].until("a freeze", func() bool { return r.migrator.Phase(s) == migrate.Draining })
	wish := waits.lock(f, 1, false)
	held, rk.crash = false, nil
	rk.w[1].until("an answer", func() bool {
		has.look()
		wish.look()
		return r.subtrees.Get(s) != nil && r.subtrees.Get(s).State == record.Exported
	})
	c.forget(func(q *wire.Request) bool { return q.Tid == tid })
	rk.rest()
	has.unlock()
	rk.rest()
	if wish.look(); !wish.granted {
		t.Error("the lock is free, and is not given")
	}
	wish.unlock()
	if u.lookup(s, "f") != f || u.lookup(w.d[0], "g") != f || u.at[s] != 0 {
		t.Errorf("they are not there, or %v is rank %d's", s, u.at[s])
	}
	w.sound("in the end")
}

// Two want to remove a directory of which another rank has parts. Its word that there is something in it is on its way to the
// first one when that goes, and the second one asks: that word is not for him.
func TestAnOldWordAboutADirectoryIsNotForLaterOnes(t *testing.T) {
	w := newPartWorld(t, 1, 2)
	w.file("d1/f")
	w.rk.rest()
	held := true
	w.rk.crash = func(int) bool { return held && strings.HasSuffix(w.rk.log[len(w.rk.log)-1], "wire.Kept at mds.0") }
	ask := func() (c *client, tid wire.Tid) {
		c = w.u.c[0]
		tid = c.ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
		for range 300 {
			w.rk.progress()
		}
		return c, tid
	}
	c, first := ask()
	w.must(w.unlink("d1/f"))
	_, second := ask()
	if c.replies[first] != nil || c.replies[second] != nil {
		t.Fatal("somebody was answered: the test does not hold the word up")
	}
	held = false
	w.rk.w[0].until("both answers", func() bool { return c.replies[first] != nil && c.replies[second] != nil })
	if e := errno.Code(c.replies[first].Errno); e != eNOTEMPTY {
		t.Errorf("the first one hears errno %d", e)
	}
	if e := errno.Code(c.replies[second].Errno); e != ok {
		t.Errorf("the second one hears errno %d", e)
	}
	w.rk.rest()
	w.rk.fsck("in the end")
}

// A directory is on its way back to the rank that has its name, and its name comes here meanwhile, with the directory
// above: it is at home then, and whoever asked for it is answered.
func TestANameComesWhereItsDirectoryLeaves(t *testing.T) {
	for seed := int64(1); seed <= 60; seed++ {
		rk := newRanks(t, seed, 2)
		u, v := rk.user(), rk.user()
		d := u.mkdir(root, "d")
		e := u.mkdir(d, "e")
		f := u.create(e, "f")
		u.pin(e, 1)
		rk.rest()
		v.at[f] = 1
		v.must(&wire.Request{Op: wire.OpGetattr, Ino: f, Mask: wire.MaskAll})
		back, down := u.c[1], v.c[0]
		t1 := back.ask(&wire.Request{Op: wire.OpSetxattr, Ino: e, Xname: pinXattr, Xval: []byte("0")})
		t2 := down.ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
		sent := func(c *client, tid wire.Tid) bool {
			for _, m := range c.msgs {
				if far, is := m.(*wire.Redirect); is && far.Tid == tid {
					return true
				}
			}
			return c.replies[tid] != nil
		}
		rk.w[0].until("both answers", func() bool { return sent(back, t1) && sent(down, t2) })
		for _, c := range []*client{back, down} {
			c.forget(func(q *wire.Request) bool { return c.replies[q.Tid] == nil })
		}
		rk.rest()
		rk.oneOwner(u, e)
		rk.fsck("in the end")
	}
}
