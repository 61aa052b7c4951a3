package trim_test

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/trim"
	"github.com/capstan-fs/capstan/wire"
)

// others are the kernel, and components that have nothing of any inode.
type others struct {
	w      *ct.World
	prunes bool
}

func (k others) Mounted() bool              { return true }
func (k others) Prunes() bool               { return k.prunes }
func (k others) Discard(*inode.Inode) bool  { return true }
func (k others) Drop(*inode.Inode)          {}
func (k others) BeforeRelease(*inode.Inode) {}

func (k others) DropNames(_ *op.Op, ino wire.Ino) bool {
	k.w.Note("drop names of %d", ino)
	return true
}

func (k others) DropDir(_ *op.Op, ino wire.Ino)    { k.w.Note("drop directory %d", ino) }
func (k others) EndWatches(_ *op.Op, ino wire.Ino) { k.w.Note("end watches of %d", ino) }

func (k others) Prune(inos ...wire.Ino) {
	for _, ino := range inos {
		k.w.Note("prune %d", ino)
	}
}

func run(t *testing.T, prunes bool, test func(*ct.World, *trim.Trimmer)) {
	ct.Run(t, func(w *ct.World) {
		w.AddCaps()
		k := others{w, prunes}
		tr := &trim.Trimmer{Inodes: w.Inodes, Requests: w.Requests, Caps: w.Caps, Data: k, Inline: k, Prefetch: k, Atimes: k, Kernel: k,
			MaxIdle: 2, Idle: inode.List{OnlyUnused: true}, Suspects: w.Inodes.NewSet()}
		w.Inodes.Unused, w.Caps.Cache = tr.Unused, tr
		test(w, tr)
	})
}

func use(w *ct.World, all ...*inode.Inode) {
	for _, in := range all {
		w.With(in, func(*op.Op) { in.Ref(); in.Unref() })
	}
}

func known(in *inode.Inode) *inode.Inode {
	in.KernelRef()
	return in
}

func released(w *ct.World) (inos []wire.Ino) {
	w.Alone(func(*op.Op) { w.Root.At.SendReleases() })
	for _, m := range ct.Sent[*wire.CapRelease](w) {
		for _, c := range m.Caps {
			inos = append(inos, c.Ino)
		}
	}
	return inos
}

func TestOnlyAnIdleDirectoryIsVacated(t *testing.T) {
	run(t, true, func(w *ct.World, tr *trim.Trimmer) {
		dir, cached, open := known(w.Cache(ct.DirStat(5, ct.Shared))), known(w.File(7, ct.Shared)), w.File(8, ct.Shared)
		open.Ref()
		use(w, w.File(9, ct.Shared))
		recall := func() {
			w.Alone(func(*op.Op) { tr.OnRecall(dir.At, &wire.Recall{Vacate: &wire.Vacate{Inos: []wire.Ino{5, 7, 8, 9}}}) })
		}
		dir.AsDir().UsedAt = w.Env.Now()
		recall()
		ct.Equal(w, "released while it is used", released(w), nil)
		w.Pass(time.Second)
		recall()
		ct.Equal(w, "released", released(w), []wire.Ino{5, 9})
		w.Noted("prune 7")
		w.With(cached, func(*op.Op) { tr.Forget(cached, 1) })
		ct.Equal(w, "released once the kernel has forgotten it", released(w), []wire.Ino{7})
	})
}

func TestLeastRecentlyUsedInodeLeaves(t *testing.T) {
	run(t, true, func(w *ct.World, _ *trim.Trimmer) {
		a := w.File(7, ct.Shared)
		use(w, a, w.File(8, ct.Shared), a, w.File(9, ct.Shared))
		ct.Equal(w, "released", released(w), []wire.Ino{8})
		ct.Equal(w, "cached", w.Inodes.Get(8), nil)
	})
}

func TestFileThatMayBeDeletedLeavesAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*inode.Inode)
		leaves  bool
	}{
		"linked":     {func(*inode.Inode) {}, false},
		"deleted":    {func(in *inode.Inode) { in.Attr.Nlink = 0 }, true},
		"without Ls": {func(in *inode.Inode) { in.Cap.Drop(caps.LinkShared) }, true},
		"flush in flight": {func(in *inode.Inode) {
			in.Attr.Nlink = 0
			in.Dirty.FlushAll()
			in.At.SendUpdate(&wire.CapUpdate{Ino: in.Ino, Dirty: caps.FileWr}, false)
		}, false},
		"still known": {func(in *inode.Inode) { known(in).Attr.Nlink = 0 }, false},
	} {
		run(t, true, func(w *ct.World, tr *trim.Trimmer) {
			in := known(w.File(7, ct.Shared))
			c.prepare(in)
			w.With(in, func(*op.Op) { tr.Forget(in, 1) })
			ct.Equal(w, name, len(released(w)) == 1, c.leaves)
		})
	}
}

func TestRecallTakesForgottenInodesFirstAndNoOpenOne(t *testing.T) {
	for _, c := range []struct {
		prunes   bool
		released []wire.Ino
		calls    []string
	}{{true, []wire.Ino{10}, []string{"prune 8"}}, {false, []wire.Ino{10, 8}, nil}} {
		run(t, c.prunes, func(w *ct.World, tr *trim.Trimmer) {
			open := known(w.File(7, ct.Shared))
			use(w, open, known(w.File(8, ct.Shared)), known(w.File(9, ct.Shared)), w.File(10, ct.Shared))
			open.Ref()
			w.Alone(func(*op.Op) { tr.OnRecall(w.Root.At, &wire.Recall{Max: 3}) }) // of five, with the root
			ct.Equal(w, "released", released(w), c.released)
			w.Noted(c.calls...)
		})
	}
}

// A program that reads its files again and again would look this one up before the next recall.
func TestARecalledFileLeavesOnceTheKernelHasForgottenIt(t *testing.T) {
	run(t, true, func(w *ct.World, tr *trim.Trimmer) {
		in := known(w.File(7, ct.Shared))
		use(w, in)
		w.Alone(func(*op.Op) { tr.OnRecall(w.Root.At, &wire.Recall{Max: 1}) })
		w.Noted("prune 7")
		w.With(in, func(*op.Op) { tr.Forget(in, 1) })
		ct.Equal(w, "released", released(w), []wire.Ino{7})
	})
}

// Dropping a name detaches what is mounted on it.
func TestKernelHearsOfASuspectOnlyOnceItIsDeleted(t *testing.T) {
	for prunes, want := range map[bool]string{true: "prune 7", false: "drop names of 7"} {
		run(t, prunes, func(w *ct.World, _ *trim.Trimmer) {
			use(w, known(w.File(7, caps.Pin)))
			for _, links := range []uint32{1, 0} {
				w.Noted()
				w.Pass(time.Second)
				st := ct.Stat(7, caps.Pin)
				st.Attr.Nlink = links
				w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: st})
			}
			w.Noted(want)
		})
	}
}

// The kernel keeps a directory for any cached name below it.
func TestADeletedDirectoryLosesItsName(t *testing.T) {
	for links, want := range map[uint32][]string{0: {"drop directory 7"}, 2: nil} {
		run(t, true, func(w *ct.World, tr *trim.Trimmer) {
			dir := known(w.Cache(ct.DirStat(7, caps.Pin)))
			w.With(dir, func(*op.Op) { tr.LinksChanged(dir) })
			for range 1 + len(want) {
				w.Noted()
				w.Pass(time.Second)
				st := ct.DirStat(7, caps.Pin)
				st.Attr.Nlink = links
				w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: st})
			}
			w.Pass(5 * time.Second)
			w.Noted(want...)
		})
	}
}
