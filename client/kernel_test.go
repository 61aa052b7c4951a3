package client

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/testkit/scene"
	"github.com/capstan-fs/capstan/wire"
)

// kernelOf is a Namer whose threads take their answers in when the test says so.
type kernelOf map[uint32]bool // threads that have not

func (kernelOf) Attrs(wire.Ino)        {}
func (kernelOf) Pages(wire.Ino)        {}
func (kernelOf) Size(wire.Ino, uint64) {}
func (kernelOf) Grows() bool           { return true }
func (kernelOf) Prune(wire.Ino)        {}
func (kernelOf) Name(wire.Ino, string) {}
func (kernelOf) Always() bool          { return false }
func (k kernelOf) TookIn(threads []uint32, _ time.Duration) []uint32 {
	return slices.DeleteFunc(slices.Clone(threads), func(th uint32) bool { return !k[th] })
}

// shortKernel cannot be told that a file has grown.
type shortKernel struct{ kernelOf }

func (shortKernel) Grows() bool { return false }

// Where the kernel would go on with an old size it gets no pages to read from.
func TestAKernelThatCannotBeToldASizeKeepsNoPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.play(t, "file a caps=pAsLsXsFscr")
		w.play(t, "open f a r", "f: open, keeps pages")
		w.c.SetNotifier(shortKernel{})
		w.play(t, "open g a r", "g: open, direct, keeps pages")
	})
}

// A rank that asks for a lease and at once for Fs of its directory gets both back: what is kept when
// Fs goes is not what it has asked for. The two were taken for one another, and the name counted as
// leased for ever (a storm saw ENOENT of a file that another mount had made).
func TestALeaseThatIsAskedForIsNotKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, d := calmDirectory(t)
		go func() {
			e, err := w.c.Lookup(&Caller{PID: 7}, d, "x")
			if err != syscall.ENOENT || e.TTL == 0 {
				t.Errorf("absent: %v, for %v", err, e.TTL)
			}
			w.c.Told(d, "x", &e, true)
		}()
		synctest.Wait()
		w.play(t, "reply lookup errno=ENOENT", "r2 lookup d/x")
		n := w.rank.nodes[d]
		st := w.rank.show(n, n.pending&^caps.FileShared, 0)
		w.c.env.Exclusively(func(o *op.Op) { // so that the expiry of x begins after both
			w.c.sessions.With(0).Handle(o, &wire.LeaseRevoke{Dir: d, Name: "x", Seq: 1})
			w.c.sessions.With(0).Handle(o, &wire.CapGrant{Op: wire.CapRevoke, Stat: *st})
		})
		synctest.Wait()
		w.play(t, "wait 1ms", "update d@2 keeps pAsLsXs wants -", "lease of d/x given back")
		w.play(t, "lookup l d x", "r3 lookup d/x")
		w.play(t, "reply lookup ino=made caps=pAsLs", "l: made")
	})
}

// calmDirectory is a mount whose kernel may trust names, and a directory in which it may.
func calmDirectory(t *testing.T) (*world, wire.Ino) {
	w := newWorld(t)
	w.c.SetNotifier(kernelOf{})
	w.play(t, "dir d caps=pAsLsXsFs")
	return w, w.inos["d"]
}

// play is a line of a scene, and what happens then.
func (w *world) play(t *testing.T, line string, want ...string) {
	t.Helper()
	text := line + "\n----\n" + strings.Join(append(want, ""), "\n")
	got, err := scene.Play(text, w)
	if err != nil || strings.TrimSpace(got) != strings.TrimSpace(text) {
		t.Fatalf("%v, and\n%s", err, got)
	}
}

// parkedKernel is a Namer that expires a name when the test says so.
type parkedKernel struct {
	kernelOf
	goes chan struct{}
}

func (k parkedKernel) Name(wire.Ino, string) { <-k.goes }

// trustedName returns a mount whose kernel trusts the name a in a directory.
func trustedName(t *testing.T) (*world, parkedKernel, wire.Ino) {
	w := newWorld(t)
	k := parkedKernel{kernelOf{}, make(chan struct{})}
	w.c.SetNotifier(k)
	w.play(t, "dir d caps=pAsLsXsFs")
	d := w.inos["d"]
	w.play(t, "lookup l d a", "r2 lookup d/a")
	w.play(t, "reply lookup ino=a caps=pAsLsFs", "l: a")
	if w.tells(d, "a") == 0 {
		t.Fatal("the name has no timeout: the test shows nothing")
	}
	return w, k, d
}

// The rank may ask for the old name of a rename right behind the answer, for another host that makes it
// anew. The kernel, which has not heard the answer yet, still shows what was there.
func TestTheKernelHearsOfARenameLaterThanWe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k, d := trustedName(t)
		go w.c.Rename(&Caller{}, d, "a", d, "b", 0)
		synctest.Wait()
		w.rank.link.recv.Messages([]wire.Message{&wire.Reply{Tid: w.rank.take(wire.OpRename).Tid}, &wire.LeaseRevoke{Dir: d, Name: "a", Seq: 1}})
		synctest.Wait()
		w.events = nil
		w.play(t, "wait 1ms")
		close(k.goes)
		w.play(t, "wait 1ms", "lease of d/a given back")
	})
}

// The kernel sends the exchange of a name with itself only if it has two dentries for it (N10). Neither
// may have a timeout afterwards.
func TestANameIsExpiredBeforeItIsExchangedWithItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k, d := trustedName(t)
		exchanged := make(chan error)
		go func() { exchanged <- w.c.Rename(&Caller{}, d, "a", d, "a", wire.RenameExchange) }()
		synctest.Wait()
		select {
		case k.goes <- struct{}{}:
		default:
			t.Error("the name is not expired")
		}
		synctest.Wait()
		w.rank.link.recv.Messages([]wire.Message{&wire.Reply{Tid: w.rank.take(wire.OpRename).Tid}})
		if err := <-exchanged; err != nil {
			t.Fatal(err)
		}
	})
}

// What comes right behind the last part of a listing comes before its caller goes on: a change of our own,
// or Fs that goes and comes back. The listing is not complete then. It counted as complete, and for as long
// as Fs was held, names that others had made in between did not exist here.
func TestAListingIsAsOldAsItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, own := range []bool{false, true} {
			w := newWorld(t)
			w.play(t, "dir d caps=pAsLsXsFs")
			d := w.inos["d"]
			n := w.rank.nodes[d]
			w.play(t, "list a d", "r2 readdir d")
			m := []wire.Message{&wire.Reply{Tid: w.rank.take(wire.OpReaddir).Tid, End: true, Entries: []wire.DirEntry{{Name: "x", Ino: 0x9000, Mode: 0o100000, Cookie: 10}}}}
			if own {
				w.play(t, "unlink u d x", "1 unlink d/x")
				m = append(m, &wire.Reply{Tid: w.rank.take(wire.OpUnlink).Tid, Early: true})
			} else {
				revoke := w.rank.show(n, n.pending&^caps.FileShared, 0)
				m = append(m, &wire.CapGrant{Op: wire.CapRevoke, Stat: *revoke}, &wire.CapGrant{Op: wire.CapGrantOp, Stat: *w.rank.show(n, n.pending|caps.FileShared, wire.MaskFile)})
			}
			w.rank.link.recv.Messages(m)
			synctest.Wait()
			w.events, w.results = nil, nil
			if own {
				w.play(t, "lookup l d x", "l: ENOENT")
			} else {
				w.play(t, "lookup l d z", "r3 lookup d/z")
				w.play(t, "reply lookup errno=ENOENT", "l: ENOENT")
			}
			w.c.stop()
			if w.c.inodes.Get(d).Dir.Names.Listing() != nil {
				t.Errorf("own %v: the listing counts as complete", own)
			}
			w.c.resume()
		}
	})
}
