package repair

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/daemon"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/wire"
)

// runMDS starts a daemon and waits until rank 0 is in the given state.
func (pt *fixture) runMDS(name string, want clustermap.RankState) {
	d, err := daemon.StartMDS(pt.Context(), pt.l.Env, name, filepath.Join(pt.l.Dir, "mds."+name), "mem:mds."+name)
	if err != nil {
		pt.Fatal(err)
	}
	pt.Cleanup(func() {
		if err := d.Close(); err != nil {
			pt.Error(err)
		}
	})
	testkit.Await(pt, fmt.Sprint("rank 0 is ", want), func() error {
		if state := pt.s.mon.FSMap().Ranks[0].State; state != want {
			return fmt.Errorf("it is %v", state)
		}
		return nil
	})
}

func TestRepairMakesADamagedRankStartable(t *testing.T) {
	pt := newFixture(t)
	pt.do(wire.ObjectID{Pool: pt.p.MetaPool, Name: "journal.0.00000000"}, wire.ObjOp{Kind: wire.ObjRemove})
	pt.runMDS("b", clustermap.RankDamaged)
	undo := filepath.Join(t.TempDir(), "undo")
	rep, _, err := Fsck(t.Context(), pt.l.Env, FsckOptions{Repair: true, UndoPath: undo})
	if err != nil || rep.Exit() != walk.ExitRepaired {
		t.Fatalf("%v: %+v", err, rep)
	}
	pt.runMDS("c", clustermap.RankActive)
	cl, mons, err := mount.DialClient(t.Context(), pt.l.Env, "test")
	if err != nil {
		t.Fatal(err)
	}
	defer mons.Close()
	if e, err := cl.Lookup(&client.Caller{}, wire.RootIno, "hard"); err != nil || e.Ino != pt.ino["hard"] {
		t.Errorf("lookup: %+v, %v", e, err)
	}
	if _, err := cl.Mknod(&client.Caller{}, wire.RootIno, "new", client.Make{Mode: 0o040755}); err != nil {
		t.Error(err)
	}
	if err := cl.Close(t.Context()); err != nil {
		t.Error(err)
	}
	pt.online("after the salvage")
}

func TestSalvageMayBeInterrupted(t *testing.T) {
	pt := newFixture(t)
	sound := pt.image()
	for stop := range 4 {
		pt.do(wire.ObjectID{Pool: pt.p.MetaPool, Name: "journal.0.head"}, wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("garbage")})
		undo := filepath.Join(t.TempDir(), "undo")
		_, err := pt.repair(undo, func(n int) bool { return n == stop })
		errtest.Contains(t, err, walk.ErrStopped.Error())
		if saved, err := os.ReadFile(undo + ".journal.0"); err != nil || len(saved) == 0 {
			t.Errorf("the copy has %d bytes: %v", len(saved), err)
		}
		if rep, err := pt.repair(undo+"2", nil); err != nil || rep.Exit() != walk.ExitRepaired || pt.check().Exit() != walk.ExitClean {
			t.Fatalf("after a stop before step %d: %v, %+v", stop, err, rep)
		}
		pt.same("repaired", sound)
	}
}

// The size of f was in the lost journal. Its data must survive wherever the repair stops, and an undo.
func TestRepeatedRepairKeepsDataOfALostJournal(t *testing.T) {
	pt := newFixture(t)
	sound, block := pt.image(), wire.DataObject(pt.p.DataPool, pt.ino["f"], 1)
	repair := func(crash func(int) bool) (*walk.Report, error) {
		return pt.repair(filepath.Join(t.TempDir(), "undo"), crash)
	}
	finish := func(when string) {
		rep, err := repair(nil)
		if err != nil || rep.Exit() == walk.ExitLeft || len(rep.Salvaged) != 1 {
			t.Errorf("%s: %v, %+v", when, err, rep)
		}
		if size := pt.get(pt.ino["d"], "f").Inode.Size; size != 4<<20+4 || string(pt.image()[block].data) != "data" {
			t.Fatalf("%s: the file has %d bytes, and its second object %q", when, size, pt.image()[block].data)
		}
	}
	for stop, finished := 0, false; !finished; stop++ {
		pt.restore(sound)
		pt.data(pt.ino["f"], 1, "data", 0)
		pt.do(wire.ObjectID{Pool: pt.p.MetaPool, Name: "journal.0.head"}, wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("garbage")})
		steps := 0
		rep, err := repair(func(int) bool { steps++; return steps > stop })
		if finished = err == nil; finished {
			pt.undo(rep.UndoLog)
		} else {
			errtest.Contains(t, err, walk.ErrStopped.Error())
		}
		finish(fmt.Sprintf("after a stop before step %d", stop))
	}
	pt.data(pt.ino["f"], 2, "stale", 0) // once the repair is complete, sizes count again
	if _, err := repair(nil); err != nil || pt.get(pt.ino["d"], "f").Inode.Size != 4<<20+4 {
		t.Errorf("a later repair has extended the file: %v", err)
	}
}
