package client

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Rank 0 gives Fs of a directory of which rank 1 has names. What rank 1 was asked for before Fs came may be old by now, and is not
// trusted for it; what it is asked for under Fs is.
func TestFsCoversWhatIsAskedUnderIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		grant := func(seq uint32, bits caps.Bits) {
			st := shown(dirD)
			st.Cap = &wire.Cap{ID: 5, Seq: seq, Pending: caps.Pin | bits}
			w.tell(0, &wire.CapGrant{Op: wire.CapGrantOp, Stat: *st, Shared: true})
		}
		lookup := func() func() error {
			return w.run(func(k *Caller) error { _, err := w.c.Lookup(k, dirD, "f"); return err })
		}
		trust := func() Right {
			w.c.stop()
			defer w.c.resume()
			_, right := w.c.mayName(w.c.inodes.Get(dirD), "f")
			return right
		}
		grant(1, 0)
		before := lookup()
		q := w.partAt1(0, wire.MaxCookie+1)
		grant(2, caps.FileShared)
		w.tell(1, &wire.Reply{Tid: q.Tid, Errno: uint32(syscall.ENOENT)})
		if err := before(); err != syscall.ENOENT || trust() != NoRight {
			t.Fatalf("%v, and trusted by %v: somebody may have made it before Fs came", err, trust())
		}
		under := lookup()
		w.tell(1, &wire.Reply{Tid: w.next(1).Tid, Errno: uint32(syscall.ENOENT)})
		if err := under(); err != syscall.ENOENT || trust() != ByFs {
			t.Fatalf("%v, and trusted by %v: nobody makes it before Fs has gone", err, trust())
		}
	})
}

// A rank that takes Fs back of a directory of which others have names gives no leases for what the kernel trusts of it.
func TestNoNamesAreKeptOfASharedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, shared := range []bool{false, true} {
			w := newWorld(t)
			w.c.SetNotifier(kernelOf{})
			w.play(t, "dir d caps=pAsLsXsFs")
			d := w.inos["d"]
			n := w.rank.nodes[d]
			w.play(t, "lookup l d a", "r2 lookup d/a")
			w.play(t, "reply lookup ino=a caps=pAsLs", "l: a")
			if w.tells(d, "a") == 0 {
				t.Fatal("the kernel is not told of a: the test shows nothing")
			}
			w.rank.link.recv.Messages([]wire.Message{&wire.CapGrant{Op: wire.CapRevoke, Shared: shared, Stat: *w.rank.show(n, n.pending&^caps.FileShared, 0)}})
			synctest.Wait()
			w.c.stop()
			_, right := w.c.mayName(w.c.inodes.Get(d), "a")
			w.c.resume()
			if want := map[bool]Right{false: ByLease, true: NoRight}[shared]; right != want {
				t.Errorf("shared %v: the name is trusted by %q", shared, right)
			}
		}
	})
}
