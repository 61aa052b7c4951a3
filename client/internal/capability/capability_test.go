package capability_test

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// above records what the Manager asks of the kernel, the buffers and the inode cache.
type above struct {
	ct.Nothing
	w       *ct.World
	blocked chan struct{} // of an invalidation; nil: the kernel holds nothing
}

func (a *above) Revoking(*inode.Inode, caps.Bits, bool) bool { return a.blocked != nil }
func (a *above) Drop(in *inode.Inode)                        { a.w.Note("drop %d", in.Ino) }

func (a *above) Invalidate(o *op.Op, _ *inode.Inode, _ caps.Bits, _ bool) {
	if a.blocked != nil {
		o.Await(a.blocked)
	}
}

type data struct {
	capability.Data
	w *ct.World
}

func (d data) Flush(*inode.Inode) { d.w.Note("flush") }

func run(t *testing.T, test func(*ct.World, *above)) {
	ct.Run(t, func(w *ct.World) {
		a := &above{w: w}
		w.AddCaps()
		w.Caps.Kernel, w.Caps.Cache, w.Caps.Data = a, a, data{w: w}
		test(w, a)
	})
}

func TestRevokeTakesItsStepsInOrder(t *testing.T) {
	run(t, func(w *ct.World, kernel *above) {
		in := w.File(7, ct.Sole)
		in.Wrote(extent.At(0, 100))
		in.Use.BeginWrite()
		in.Buffer = buffer.New(&buffer.Budget{}, w.Caps.Store.Granter, 7, in.Layout)
		in.Buffer.Put(make([]byte, 100), 0, w.Env.Now, nil)
		kernel.blocked = make(chan struct{})
		w.Grant(in, ct.Shared)
		ct.Equal(w, "Fw and Fr while the kernel is busy", []bool{in.Holds(caps.FileWr), in.Holds(caps.FileRd)}, []bool{true, false})
		w.With(in, func(*op.Op) { close(kernel.blocked) })
		ct.Equal(w, "Fw after that", in.Holds(caps.FileWr), false)
		w.Noted()
		w.With(in, func(*op.Op) { in.EndWrite() })
		w.Noted("flush")
		ct.None[*wire.CapUpdate](w)
		w.With(in, func(*op.Op) { in.Buffer = nil; in.Changed.Wake() })
		u := ct.One[*wire.CapUpdate](w)
		ct.Equal(w, "answer", []any{u.Retained, u.Seq, u.Attr.Size}, []any{ct.Shared, uint32(2), uint64(100)})
	})
}

func TestRevokeWaitsForAReadAndTakesTheNextOneAlong(t *testing.T) {
	run(t, func(w *ct.World, _ *above) {
		in := w.File(7, ct.Reader)
		in.Use.BeginRead()
		w.Grant(in, ct.Shared)
		w.Grant(in, ct.Shared&^caps.FileShared)
		ct.None[*wire.CapUpdate](w)
		w.With(in, func(*op.Op) {
			in.Use.EndRead()
			in.Changed.Wake()
		})
		u := ct.One[*wire.CapUpdate](w)
		ct.Equal(w, "answer", []any{u.Retained, u.Seq}, []any{ct.Shared &^ caps.FileShared, uint32(3)})
		ct.Equal(w, "the size is known", in.Knows(wire.MaskFile), false)
	})
}

func TestRankNeverWaitsForAnInodeThatNobodyUses(t *testing.T) {
	run(t, func(w *ct.World, _ *above) {
		w.Deliver(0, &wire.CapGrant{Op: wire.CapRevoke, Stat: *ct.Stat(9, caps.Pin)})
		ct.Equal(w, "release", ct.One[*wire.CapRelease](w).Caps, []wire.ReleasedCap{{Ino: 9, CapID: 9, IssueSeq: 1}})
		w.Grant(w.File(7, ct.Shared), ct.Shared&^caps.LinkShared) // it may be getting deleted
		w.Noted("drop 7")
	})
}

func TestWriteWaitsForFwAndThenForItsRange(t *testing.T) {
	run(t, func(w *ct.World, _ *above) {
		in := w.File(7, ct.Shared)
		x := w.Go(in, func(o *op.Op) error { return ct.Err(w.Caps.AdmitWrite(o, &inode.Handle{Inode: in}, 1<<30, 1, false)) }).Waits()
		ct.Equal(w, "wanted", ct.One[*wire.CapUpdate](w).Wanted, capstate.WantWrite)
		w.Grant(in, ct.Sole)
		ct.Equal(w, "range", ct.One[*wire.CapUpdate](w).WantMax, 1<<30+1)
		x.Waits()
		w.Deliver(0, &wire.CapGrant{Op: wire.CapRange, Stat: wire.InodeStat{Ino: 7, Cap: &wire.Cap{ID: 7, MaxSize: 4 << 30}}})
		x.Ends(nil)
	})
}

// A size ahead of its data would outlive a crash.
func TestFlushedSizeNeverExceedsTheStoredData(t *testing.T) {
	run(t, func(w *ct.World, _ *above) {
		in := w.File(7, ct.Sole)
		in.Buffer = buffer.New(&buffer.Budget{}, w.Caps.Store.Granter, 7, in.Layout)
		in.Buffer.Put(make([]byte, 60), 40, w.Env.Now, nil)
		in.Wrote(extent.At(0, 100))
		ct.Equal(w, "dirty fields at once", w.Caps.NewUpdate(in).Dirty, 0)
		w.Pass(time.Second)
		w.With(nil, func(o *op.Op) { w.Caps.Tick(o, w.Env.Now()) })
		ct.Equal(w, "size after dirty_expire", ct.One[*wire.CapUpdate](w).Attr.Size, 40)
		ct.Equal(w, "still dirty", in.Dirty.Unsent(), true)
	})
}

func TestOwnerChangesOnlyOnceItHasItsCapsBack(t *testing.T) {
	run(t, func(w *ct.World, _ *above) {
		other, capped, open := w.Session(1), w.File(7, ct.Shared), w.File(8, caps.Pin)
		open.Ref()
		open.Use.Open(capstate.Opens{Read: 1})
		w.Alone(func(*op.Op) {
			ct.Equal(w, "believed", []bool{w.Caps.HeardAt(capped, other), w.Caps.HeardAt(open, other)}, []bool{false, true})
		})
		ct.Equal(w, "rank at which it is opened anew", w.RankOf(w.Asked(wire.OpOpen)), 1)
	})
}
