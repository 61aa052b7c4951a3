package client

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

const partP wire.Ino = 1<<40 + 77 // of directory D, with rank 1

// partAt1 answers the next request of rank 0: names with cookies in [from, to) are rank 1's.
func (w *ranksWorld) partAt1(from, to uint64) *wire.Request {
	w.t.Helper()
	q := w.next(0)
	w.tell(0, &wire.Redirect{Tid: q.Tid, Ino: dirD, Rank: 1, Frag: &wire.Frag{Ino: partP, From: from, To: to}})
	return w.next(1)
}

// Names of a part go to its rank under the part's number, everything else to the rank of the directory.
// What the rank of the part says of its names is about the directory's.
func TestNamesOfAPartGoToItsRank(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		const half = wire.MaxCookie / 2
		var in, out []string
		for n := 0; len(in) < 2 || len(out) < 1; n++ {
			if name := fmt.Sprint(n); wire.NameCookie(name) < half {
				in = append(in, name)
			} else {
				out = append(out, name)
			}
		}
		f := in[1]
		first := w.mkdir(in[0])
		q := w.partAt1(0, half)
		if q.Ino != partP || q.Name != in[0] || q.Op != wire.OpMkdir {
			t.Fatalf("%+v", q)
		}
		w.tell(1, &wire.Reply{Tid: q.Tid, Target: shown(fileF + 1)})
		if err := first(); err != nil {
			t.Fatal(err)
		}
		made := w.mkdir(f)
		if q = w.next(1); q.Ino != partP || q.Name != f {
			t.Fatalf("%+v", q)
		}
		w.tell(1, &wire.Reply{Tid: q.Tid, Target: shown(fileF), Lease: &wire.Lease{}})
		if err := made(); err != nil {
			t.Fatal(err)
		}
		w.c.stop()
		ino, right := w.c.mayName(w.c.inodes.Get(dirD), f)
		w.c.resume()
		if ino != fileF || right != ByLease {
			t.Fatalf("it leads to %v by %v", ino, right)
		}
		other := w.mkdir(out[0])
		w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Errno: uint32(syscall.ENOENT)})
		if err := other(); err != syscall.ENOENT {
			t.Fatal(err)
		}
		w.tell(1, &wire.LeaseRevoke{Dir: partP, Name: f, Seq: 7})
		synctest.Wait()
		w.mu.Lock()
		acked := slices.ContainsFunc(w.heard[1], func(m wire.Message) bool {
			a, ok := m.(*wire.LeaseAck)
			return ok && a.Dir == partP && a.Name == f && a.Seq == 7
		})
		w.heard[1] = nil
		w.mu.Unlock()
		w.c.stop()
		_, right = w.c.mayName(w.c.inodes.Get(dirD), f)
		w.c.resume()
		if !acked || right != NoRight {
			t.Fatalf("acked: %v, the name is known by %v", acked, right)
		}
	})
}

// Who has the directory may tell of all parts at once: then nobody is sent on any more, ranks are spoken to when there is
// something to ask, and parts that are not named are at home.
func TestAllPartsAreToldAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		const third = wire.MaxCookie / 3
		name := func(part uint64) string {
			for n := 0; ; n++ {
				if s := fmt.Sprint(part, n); min(wire.NameCookie(s)/third, 2) == part {
					return s
				}
			}
		}
		ask := func(rank int, part uint64, ino wire.Ino) {
			t.Helper()
			made := w.mkdir(name(part))
			q := w.next(rank)
			if q.Ino != ino {
				t.Fatalf("part %d is asked for by %v, not %v", part, q.Ino, ino)
			}
			w.tell(rank, &wire.Reply{Tid: q.Tid, Errno: uint32(syscall.ENOENT)})
			if err := made(); err != syscall.ENOENT {
				t.Fatal(err)
			}
		}
		told := func(made func() error, parts ...wire.PartAt) {
			t.Helper()
			q := w.next(0)
			if q.Flags&wire.ReqParted == 0 {
				t.Fatal("the rank does not hear that it may tell all")
			}
			w.tell(0, &wire.Parted{Redirect: wire.Redirect{Tid: q.Tid, Ino: dirD, Rank: parts[0].Rank, Frag: &parts[0].Frag}, Parts: parts})
			w.tell(1, &wire.Reply{Tid: w.next(1).Tid, Errno: uint32(syscall.ENOENT)})
			if err := made(); err != syscall.ENOENT {
				t.Fatal(err)
			}
		}
		told(w.mkdir(name(0)), wire.PartAt{Frag: wire.Frag{Ino: partP, From: 0, To: third}, Rank: 1},
			wire.PartAt{Frag: wire.Frag{Ino: partP + 1, From: third, To: 2 * third}, Rank: 2})
		if len(w.dialled[2]) != 0 {
			t.Error("there is a session with a rank that nothing was asked of")
		}
		ask(2, 1, partP+1)
		ask(1, 0, partP)
		ask(0, 2, dirD)

		made := w.mkdir(name(0)) // it has gone home, and to rank 1 as another part; the second part is at home
		w.tell(1, &wire.Redirect{Tid: w.next(1).Tid, Ino: partP, Rank: 0})
		told(made, wire.PartAt{Frag: wire.Frag{Ino: partP + 2, From: 0, To: third}, Rank: 1})
		ask(1, 0, partP+2)
		ask(0, 1, dirD)
	})
}

// A part that is not there any more, or has come home, is asked of the directory's rank again.
func TestAPartThatIsGoneIsForgotten(t *testing.T) {
	for _, said := range []string{"stale", "home"} {
		synctest.Test(t, func(t *testing.T) {
			w := newRanksWorld(t)
			w.knows()
			made := w.mkdir("f")
			q := w.partAt1(0, wire.MaxCookie+1)
			if said == "stale" {
				w.tell(1, &wire.Reply{Tid: q.Tid, Errno: uint32(syscall.ESTALE)})
			} else {
				w.tell(1, &wire.Redirect{Tid: q.Tid, Ino: partP, Rank: 0})
			}
			q = w.next(0)
			if q.Ino != dirD || q.Name != "f" {
				t.Fatalf("%s: %+v", said, q)
			}
			w.tell(0, &wire.Reply{Tid: q.Tid, Target: shown(fileF)})
			if err := made(); err != nil {
				t.Fatal(err)
			}
			again := w.mkdir("g")
			w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Target: shown(fileF + 1)})
			if err := again(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// A listing goes through the parts in the order of cookies: names 10 and 20 are rank 0's, 30 and 40 rank 1's,
// then comes an empty part of rank 1, and 90 of rank 0.
func TestAListingGoesThroughTheParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		var names []string
		listed := w.run(func(k *Caller) error {
			w.c.stop()
			f := &File{h: &inode.Handle{Inode: w.c.inodes.Get(dirD)}}
			w.c.resume()
			for at, more := uint64(0), true; more; {
				more = false
				if err := w.c.Readdir(k, f, at, func(e *DirEntry) bool {
					names, at, more = append(names, e.Name), e.Cookie, true
					return true
				}); err != nil {
					return err
				}
			}
			return nil
		})
		rows := func(cookies ...uint64) (out []wire.DirEntry) {
			for _, c := range cookies {
				out = append(out, wire.DirEntry{Name: fmt.Sprint(c), Ino: fileF, Cookie: c})
			}
			return out
		}
		answer := func(rank int, ino wire.Ino, after uint64, end bool, cookies ...uint64) {
			t.Helper()
			q := w.next(rank)
			if q.Op != wire.OpReaddir || q.Ino != ino || q.Cookie != after {
				t.Fatalf("rank %d is asked for %v of %v after %d, not for %v after %d", rank, q.Op, q.Ino, q.Cookie, ino, after)
			}
			w.tell(rank, &wire.Reply{Tid: q.Tid, Entries: rows(cookies...), End: end})
		}
		send := func(ino wire.Ino, from, to uint64) {
			t.Helper()
			w.tell(0, &wire.Redirect{Tid: w.next(0).Tid, Ino: dirD, Rank: 1, Frag: &wire.Frag{Ino: ino, From: from, To: to}})
		}
		answer(0, dirD, 0, false, 10, 20)
		send(partP, 25, 50)
		answer(1, partP, 20, false, 30)
		answer(1, partP, 30, true, 40)
		send(partP+1, 50, 80)
		answer(1, partP+1, 49, true)
		answer(0, dirD, 79, true, 90)
		if err := listed(); err != nil {
			t.Fatal(err)
		}
		if want := []string{".", "..", "10", "20", "30", "40", "90"}; !slices.Equal(names, want) {
			t.Errorf("%v, not %v", names, want)
		}
	})
}

// What a rank has answered of its part and not made durable keeps an fsync of the directory waiting, and when
// it is replaced, its leases are over.
func TestAPartsRankCountsForTheDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		first := w.mkdir("e")
		w.tell(1, &wire.Reply{Tid: w.partAt1(0, wire.MaxCookie+1).Tid, Errno: uint32(syscall.ENOENT)})
		if err := first(); err != syscall.ENOENT {
			t.Fatal(err)
		}
		made := w.mkdir("f")
		q := w.next(1)
		w.tell(1, &wire.Reply{Tid: q.Tid, Early: true, Target: shown(fileF), Lease: &wire.Lease{}})
		if err := made(); err != nil {
			t.Fatal(err)
		}
		done := false
		synced := w.run(func(k *Caller) error {
			w.c.stop()
			f := &File{h: &inode.Handle{Inode: w.c.inodes.Get(dirD)}}
			w.c.resume()
			err := w.c.Fsync(k, f)
			done = true
			return err
		})
		if synctest.Wait(); done {
			t.Error("fsync did not wait for the part")
		}
		w.tell(1, &wire.Safe{Tid: q.Tid})
		if err := synced(); err != nil {
			t.Fatal(err)
		}
		w.c.stop()
		defer w.c.resume()
		if _, right := w.c.mayName(w.c.inodes.Get(dirD), "f"); right != ByLease {
			t.Errorf("the name is trusted by %v", right)
		}
		w.c.recovery.Declare(w.c.sessions.With(1), &session.Declaration{})
		if _, right := w.c.mayName(w.c.inodes.Get(dirD), "f"); right != NoRight {
			t.Errorf("the name is trusted by %v after the rank was replaced", right)
		}
	})
}
