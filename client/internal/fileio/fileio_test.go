package fileio_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	block = extent.BlockBytes
	// besideOthers is what a client holds while other hosts write too.
	besideOthers = ct.Shared&^caps.FileShared | caps.FileRd | caps.FileWr
)

func run(t *testing.T, bits caps.Bits, test func(*ct.World, *inode.Handle)) {
	ct.Run(t, func(w *ct.World) {
		w.AddFiles()
		test(w, w.Open(w.File(7, bits), syscall.O_RDWR))
	})
}

// read notes the result.
func read(w *ct.World, h *inode.Handle, off uint64, n int) *ct.Operation {
	return w.Go(h.Inode, func(o *op.Op) error {
		data, err := w.Files.Read(o, h, extent.At(off, n), false)
		w.Note("%s", data)
		return err
	})
}

func fsync(w *ct.World, h *inode.Handle) *ct.Operation {
	return w.Go(h.Inode, func(o *op.Op) error { return w.Files.Fsync(o, h, false) })
}

func TestWriteWaitsForTheOSDsOnlyWithoutFb(t *testing.T) {
	for bits, waits := range map[caps.Bits]bool{ct.Sole: false, besideOthers: true} {
		run(t, bits, func(w *ct.World, h *inode.Handle) {
			release := w.Objects.Hold()
			x := w.Write(h, "data", 0)
			ct.Equal(w, "sent, and not yet in the size", []bool{w.Objects.Submitted > 0, h.Inode.Attr.Size == 0}, []bool{waits, waits})
			release()
			x.Ends(nil)
			ct.Equal(w, "size", h.Inode.Attr.Size, 4)
		})
	}
}

func TestOnlyOverlappingWritesWaitForEachOther(t *testing.T) {
	run(t, besideOthers, func(w *ct.World, h *inode.Handle) {
		release := w.Objects.Hold()
		writes := []*ct.Operation{w.Write(h, "aaaa", 0), w.Write(h, "bbbb", 2), w.Write(h, "cccc", 6)}
		ct.Equal(w, "sent", w.Objects.Submitted, 2)
		release()
		for _, x := range writes {
			x.Ends(nil)
		}
	})
}

func TestReadJoinsObjectsHolesAndTheBuffer(t *testing.T) {
	run(t, ct.Sole, func(w *ct.World, h *inode.Handle) {
		w.Objects.Put(7, 1, "abcd")
		h.Inode.Attr.Size = ct.ObjectSize + 4
		w.Write(h, "X", ct.ObjectSize+1).Ends(nil)
		read(w, h, ct.ObjectSize-2, 100).Ends(nil)
		w.Noted("\x00\x00aXcd")
	})
}

func TestRankIsAskedBeforeASharedFileSeemsToEnd(t *testing.T) {
	run(t, besideOthers, func(w *ct.World, h *inode.Handle) {
		w.Objects.Put(7, 0, "ab")
		x, st := read(w, h, 0, 100).Waits(), ct.Stat(7, besideOthers)
		w.Objects.Put(7, 0, "abcd")
		st.Attr.Size = 4
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: st})
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: st})
		x.Ends(nil)
		w.Noted("abcd")
	})
}

func TestFsyncStoresDataThenSizeAndReportsALossOnce(t *testing.T) {
	for errno, want := range map[syscall.Errno]error{0: nil, syscall.EIO: syscall.EIO} {
		run(t, ct.Sole, func(w *ct.World, h *inode.Handle) {
			w.Write(h, "data", 0).Ends(nil)
			release := w.Objects.Hold()
			x := fsync(w, h)
			ct.None[*wire.CapUpdate](w)
			w.Objects.Errno = errno
			release()
			if want != nil { // the objects then do not show the size
				x.Waits()
				w.Deliver(0, &wire.Safe{Tid: ct.One[*wire.CapUpdate](w).FlushTid})
			}
			x.Ends(want)
			fsync(w, h).Ends(nil)
		})
	}
}

// A revoke during the request could block on the kernel's pages.
func TestTruncationStoresTheBufferAndCarriesItsCaps(t *testing.T) {
	run(t, ct.Sole, func(w *ct.World, h *inode.Handle) {
		w.Write(h, "data", 0).Ends(nil)
		w.Go(h.Inode, func(o *op.Op) error { return w.Files.Empty(o, h.Inode, false) }).Waits()
		u := w.Asked(wire.OpSetattr).Release[0]
		ct.Equal(w, "stored, flushed, retained", []any{w.Objects.Of(7, 0), u.Attr.Size, u.Retained},
			[]any{"data", uint64(4), ct.Shared&^caps.FileShared | caps.FileCache})
	})
}

// holeAndData notes where the first hole begins, and the first data after it.
func holeAndData(w *ct.World, h *inode.Handle) {
	w.Go(h.Inode, func(o *op.Op) error {
		hole, holeErr := w.Files.Seek(o, h, 0, true)
		data, dataErr := w.Files.Seek(o, h, hole, false)
		count, err := w.Files.CountBlocks(o, h.Inode, true)
		w.Note("hole %d, data %d, %d in use", hole/block, data/block, count.Apply(h.Inode.Peek()).Blocks*512/block)
		return errors.Join(holeErr, dataErr, err)
	}).Ends(nil)
}

func TestPunchedHoleIsFoundCountedAndCopied(t *testing.T) {
	run(t, ct.Sole, func(w *ct.World, h *inode.Handle) {
		w.Write(h, strings.Repeat("x", 40*block), 0).Ends(nil)
		w.Go(h.Inode, func(o *op.Op) error { return w.Files.Fallocate(o, h, extent.Between(3*block, 35*block), false, true) }).Ends(nil)
		holeAndData(w, h)
		ct.Equal(w, "the object within the hole", w.Objects.Of(7, 1), "")
		to := w.Open(w.File(8, ct.Sole), syscall.O_RDWR)
		w.Go(nil, func(o *op.Op) error { return ct.Err(w.Files.Copy(o, h, 0, to, block, 1<<20)) }).Ends(nil)
		w.Write(to, "x", 0).Ends(nil)
		holeAndData(w, to)
		w.Noted("hole 3, data 35, 8 in use", "hole 4, data 36, 9 in use")
	})
}

// Some objects may have changed, and backups find such a file only by its times.
func TestAFailedPunchChangesTheTimes(t *testing.T) {
	run(t, ct.Sole, func(w *ct.World, h *inode.Handle) {
		w.Write(h, strings.Repeat("x", 40*block), 0).Ends(nil)
		w.Go(h.Inode, func(o *op.Op) error { return w.Data.Settle(o, h.Inode) }).Ends(nil)
		before := h.Inode.Attr
		time.Sleep(time.Millisecond)
		w.Objects.Errno = syscall.ENOSPC
		w.Go(h.Inode, func(o *op.Op) error {
			return w.Files.Fallocate(o, h, extent.Between(3*block, 45*block), true, true)
		}).Ends(syscall.ENOSPC)
		ct.Equal(w, "modified", before.Mtime.Before(h.Inode.Attr.Mtime), true)
		ct.Equal(w, "size", h.Inode.Attr.Size, before.Size)
	})
}

func TestAFailedUnbufferedWriteChangesTheTimes(t *testing.T) {
	run(t, ct.Sole&^caps.FileBuffer, func(w *ct.World, h *inode.Handle) {
		before := h.Inode.Attr
		w.Objects.Errno = syscall.ENOSPC
		w.Write(h, strings.Repeat("x", 40*block), 0).Ends(syscall.ENOSPC)
		ct.Equal(w, "modified", before.Mtime.Before(h.Inode.Attr.Mtime), true)
		ct.Equal(w, "size", h.Inode.Attr.Size, before.Size)
	})
}

// Otherwise the writer would stand still at the end of each range, behind its own data.
func TestAStreamAsksForItsRangeAhead(t *testing.T) {
	run(t, ct.Sole, func(w *ct.World, h *inode.Handle) {
		const written = 2 << 20
		h.Inode.Layout.ObjectSize, h.Inode.Layout.StripeUnit = 4<<20, 4<<20
		w.Data.Budget.Max = 1 << 30
		granted := h.Inode.Cap.MaxSize()
		w.Write(h, strings.Repeat("x", written), 0).Ends(nil)
		w.Write(h, "more", written).Ends(nil)
		if asked := ct.One[*wire.CapUpdate](w).WantMax; asked <= granted {
			t.Errorf("it asks for %d bytes, and has %d", asked, granted)
		}
	})
}

func TestWriteOfACrashedProcessIsNotStoredTwice(t *testing.T) {
	for stored, want := range map[string]error{"mine": nil, "next": op.ErrLost, "mi": op.ErrLost} {
		run(t, besideOthers, func(w *ct.World, h *inode.Handle) {
			writeAcrossCrash(w, h, stored).Ends(want)
			read(w, h, 0, len(stored)).Ends(nil)
			w.Noted(stored)
		})
	}
}

func TestCrashedWriteIsRepeatedOnlyUnderAWriteLockOnItsRange(t *testing.T) {
	for name, c := range map[string]struct {
		lock wire.FileLock
		want error
		left string
	}{
		"shared":        {wire.FileLock{Type: wire.LockRead, End: 100}, op.ErrLost, "next"},
		"another range": {wire.FileLock{Type: wire.LockWrite, Start: 4, End: 100}, op.ErrLost, "next"},
		"a part":        {wire.FileLock{Type: wire.LockWrite, End: 2}, op.ErrLost, "next"},
		"its range":     {wire.FileLock{Type: wire.LockWrite, End: 3}, nil, "mine"},
		"flock":         {wire.FileLock{Type: wire.LockWrite, Flock: true}, nil, "mine"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, besideOthers, func(w *ct.World, h *inode.Handle) {
				record := heldlocks.Record(7, &c.lock)
				h.Inode.Locks.Restore(heldlocks.Mirror{}, &record)
				writeAcrossCrash(w, h, "next").Ends(c.want)
				read(w, h, 0, len(c.left)).Ends(nil)
				w.Noted(c.left)
			})
		})
	}
}

// writeAcrossCrash writes "mine", replaces it with stored, and starts the write again as a successor would.
func writeAcrossCrash(w *ct.World, h *inode.Handle, stored string) *ct.Operation {
	write := func(progress *mountstate.Progress) *ct.Operation {
		return w.Go(h.Inode, func(o *op.Op) error {
			o.Progress = progress
			return w.Files.WriteData(o, h, []byte("mine"), 0, false)
		})
	}
	var progress mountstate.Progress
	release := w.Objects.Hold()
	first := write(&progress).Waits()
	atCrash := progress
	release()
	first.Ends(nil)

	w.Objects.Put(7, 0, stored)
	return write(&atCrash)
}
