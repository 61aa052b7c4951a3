package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// What is refused within a rank is refused over a bound, with the same errno, and nothing has happened.
func TestWhatRanksRefuseTogether(t *testing.T) {
	t.Parallel()
	for seed := int64(1); seed <= 5; seed++ {
		w := newPactWorld(t, seed, 3)
		w.file("d0/f")
		w.file("d1/g", "d0/same")
		w.dir("d0/e")
		w.dir("d1/e")
		w.tree("d0/s")
		w.tree("d1/s")
		w.must(w.rename("d1/s", "d2/s", 0)) // of rank 1, its name with rank 2
		before := w.view(w.v)
		nowhere := w.rename("d0/f", "d1/x", 0)
		nowhere.NewName = "a/b"
		long := w.rename("d0/f", "d1/x", 0)
		long.NewName = string(make([]byte, wire.MaxName+1))
		below := w.rename("d0/s", "d0/t", 0)
		below.NewDir = w.ino["d0/s"]
		for _, x := range []struct {
			m *wire.Request
			e errno.Code
		}{
			{w.rename("d0/none", "d1/x", 0), eNOENT}, {w.rename("d0/f", "d1/none", wire.RenameExchange), eNOENT}, {nowhere, eINVAL}, {long, eNAMETOOLONG},
			{w.rename("d0/f", "d1/g", wire.RenameNoReplace), eEXIST}, {w.link("d0/f", "d1/g"), eEXIST}, {w.link("d0/e", "d1/x"), ePERM},
			{w.rename("d0/f", "d1/e", 0), eISDIR}, {w.rename("d0/e", "d1/g", 0), eNOTDIR}, {w.rename("d0/e", "d2/s", 0), eNOTEMPTY},
			{w.rename("d0/same", "d1/g", 0), ok}, {below, eINVAL}, {w.unlink("d2/s"), eISDIR},
		} {
			w.u.fails(x.m, x.e)
		}
		if after := w.view(w.v); after != before {
			t.Errorf("there was %s\nnow %s", before, after)
		}
		w.sound("in the end")
	}
}

// No directory comes to lie below itself, whichever ranks the way up leads over, and whoever moves what at the
// same time: of two renames that would make a ring together one is refused.
func TestNoRingOverRanks(t *testing.T) {
	t.Parallel()
	seeds := 60
	if testing.Short() {
		seeds = 15
	}
	rings := 0
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := newPactWorld(t, int64(seed), 3)
			// x is rank 0's, with y of rank 1 in it, with z of rank 0 in that; p and q stand beside each other.
			x := w.u.mkdir(w.d[0], "x")
			y := w.u.mkdir(w.d[1], "y")
			w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[1], Name: "y", NewDir: x, NewName: "y"})
			z := w.u.mkdir(w.d[0], "z")
			w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "z", NewDir: y, NewName: "z"})
			for _, to := range []wire.Ino{y, z} {
				w.u.fails(&wire.Request{Op: wire.OpRename, Ino: w.d[0], Name: "x", NewDir: to, NewName: "x"}, eINVAL)
			}
			p, q := w.u.mkdir(w.d[seed%3], "p"), w.u.mkdir(w.d[seed/3%3], "q")
			pz := w.u.mkdir(p, "below")
			w.v.at = map[wire.Ino]wire.Rank{}
			for ino, at := range w.u.at {
				w.v.at[ino] = at
			}
			ask := func(u *user, m *wire.Request) (c *client, tid wire.Tid) {
				c = u.c[u.at[m.Ino]]
				return c, c.ask(m)
			}
			c1, t1 := ask(w.u, &wire.Request{Op: wire.OpRename, Ino: w.d[seed%3], Name: "p", NewDir: q, NewName: "p"})
			c2, t2 := ask(w.v, &wire.Request{Op: wire.OpRename, Ino: w.d[seed/3%3], Name: "q", NewDir: pz, NewName: "q"})
			w.rk.w[0].until("both answers", func() bool { return c1.replies[t1] != nil && c2.replies[t2] != nil })
			e1, e2 := errno.Code(c1.replies[t1].Errno), errno.Code(c2.replies[t2].Errno)
			if e1 == ok && e2 == ok || e1 != ok && e2 != ok || max(e1, e2) != eINVAL {
				t.Errorf("answers %d and %d", e1, e2)
			}
			rings++
			w.sound("in the end")
		})
	}
	if rings < seeds {
		t.Errorf("%d of %d", rings, seeds)
	}
}

// A way up may have as many pieces as there are directories on it, each of them another rank's than the one above.
func TestALongWayUpOverRanks(t *testing.T) {
	w := newPactWorld(t, 1, 2)
	at, deep := w.u.mkdir(w.d[1], "top"), 70
	for i := range deep { // made beside it, and so of the rank of that place
		n := w.u.mkdir(w.d[i%2], "n")
		w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[i%2], Name: "n", NewDir: at, NewName: "n"})
		at = n
	}
	x := w.u.mkdir(w.d[deep%2], "x")
	w.must(&wire.Request{Op: wire.OpRename, Ino: w.d[deep%2], Name: "x", NewDir: at, NewName: "x"})
	if got := w.u.lookup(at, "x"); got != x {
		t.Errorf("it is %v", got)
	}
	w.u.fails(&wire.Request{Op: wire.OpRename, Ino: w.d[1], Name: "top", NewDir: x, NewName: "n"}, eINVAL)
	w.sound("in the end")
}
