package client

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/capstan-fs/capstan/wire"
)

// A name may lead to a file of another rank: that one is asked for its attributes, and to open it, also when it
// was to be created; a link to one shows the link count of afterwards.
func TestAFileOfAnotherRank(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRanksWorld(t)
		w.knows()
		far := &wire.Far{Ino: fileF, Rank: 1, Type: 0o100000}
		stat := func(nlink uint32) *wire.InodeStat {
			st := shown(fileF)
			st.Attr.Mode, st.Attr.Nlink = 0o100644, nlink
			return st
		}
		end := w.run(func(k *Caller) error {
			_, f, err := w.c.Create(k, dirD, "f", 0o644, 0, syscall.O_RDWR)
			if err == nil && (f.Ino() != fileF || f.h.Inode.At.Rank != 1) {
				err = fmt.Errorf("opened %v of rank %d", f.Ino(), f.h.Inode.At.Rank)
			}
			return err
		})
		w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Far: far})
		for _, op := range []wire.Op{wire.OpGetattr, wire.OpOpen} {
			q := w.next(1)
			if q.Op != op || q.Ino != fileF {
				t.Fatalf("rank 1 hears %+v, not %v", q, op)
			}
			w.tell(1, &wire.Reply{Tid: q.Tid, Target: stat(1)})
		}
		if err := end(); err != nil {
			t.Fatal(err)
		}
		end = w.run(func(k *Caller) error {
			e, err := w.c.Link(k, fileF, dirD, "g")
			if err == nil && e.Attr.Nlink != 2 {
				err = fmt.Errorf("link count %d", e.Attr.Nlink)
			}
			return err
		})
		w.tell(0, &wire.Reply{Tid: w.next(0).Tid, Far: far})
		w.tell(1, &wire.Reply{Tid: w.next(1).Tid, Target: stat(2)})
		if err := end(); err != nil {
			t.Fatal(err)
		}
	})
}
