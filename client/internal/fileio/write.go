package fileio

import (
	"bytes"
	"cmp"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/objecter"
)

// WriteFlags qualify a write.
type WriteFlags struct {
	Append   bool // O_APPEND: the client chooses the offset (B5)
	FromMmap bool // WRITE_CACHE: pages are written back
	Kill     bool // clear setuid and setgid
	Sync     bool // O_DSYNC or O_SYNC
	DataOnly bool // O_DSYNC alone
	Cached   bool // the kernel has copied the data into its pages
}

// Write writes under Fb into the buffer, and otherwise to every in-sync replica.
func (f *Files) Write(o *op.Op, h *inode.Handle, data []byte, off uint64, fl WriteFlags) error {
	err := f.write(o, h, data, off, fl)
	if err != nil && fl.FromMmap { // the stores have succeeded, and the kernel does not try again
		f.loseStores(h, uint64(len(data)), err)
	}
	return err
}

// loseStores records a failed write-back. After an eviction or a crash, the stores may have been a copy, so
// their authors are stopped as for any other lost change.
func (f *Files) loseStores(h *inode.Handle, bytes uint64, cause error) {
	// The pages may be dropped, and must not be read again as if nothing had happened.
	isGone := errors.Is(cause, op.ErrLost) || errors.Is(cause, objecter.ErrBlocklisted) || errors.Is(cause, syscall.ESTALE)
	f.Env.NoteLostStores()
	number := h.Inode.LoseWrites(loss.Entry{Bytes: bytes, Cause: cause, By: h.Mappers(), Guards: isGone})
	if !isGone {
		return
	}
	openFile := h.Inode.Ino
	if f.Env.Holders.AnyLost() { // its close would tell a holder, which is spared anyway
		openFile = 0
	}
	var search holders.Search
	f.Env.Losses.Stop(number, openFile, &author.Processes{}, func(by author.Author) (author.Author, bool) {
		return f.Env.Holders.Outermost(by, &search)
	})
}

func (f *Files) write(o *op.Op, h *inode.Handle, data []byte, off uint64, fl WriteFlags) error {
	in, who := h.Inode, usage.ActorOf(o)
	o.Through(h)
	err := cmp.Or(h.Writable(), usable(o, h))
	if err == nil {
		err = f.permitWrite(o, h, fl)
	}
	if err != nil {
		return err
	}
	if fl.FromMmap {
		who = usage.Actor{UID: in.Attr.UID, PID: o.PID} // the kernel writes such pages for nobody
		o.WritingBack(in.Ino, h.Mapper())
	} else if fl.Append {
		h.BecomeAppending()
		for !in.Use.BeginAppend() {
			if err := in.Wait(o, op.ForTurn); err != nil {
				return err
			}
		}
		defer func() {
			in.Use.EndAppend()
			in.Changed.Wake()
		}()
	}
	if err := f.writeInOrder(o, h, data, off, fl); err != nil {
		return err
	}
	f.Usage.Moved(in, who, 0, len(data))
	if fl.Sync && !fl.FromMmap {
		return f.Fsync(o, h, fl.DataOnly)
	}
	if in.Buffer != nil && !fl.FromMmap {
		if pause := f.pause(in, len(data)); pause > 0 {
			o.Unlocked(func() { time.Sleep(pause) })
		}
	}
	return nil
}

// writeInOrder lets a direct write wait for those that overlap it (B13).
func (f *Files) writeInOrder(o *op.Op, h *inode.Handle, data []byte, off uint64, fl WriteFlags) error {
	if fl.FromMmap || fl.Cached || fl.Append {
		return f.Kernel.Write(o, h, data, off, fl)
	}
	in, r := h.Inode, extent.At(off, len(data))
	for !in.Use.BeginRange(r) {
		if err := in.Wait(o, op.ForTurn); err != nil {
			return err
		}
	}
	defer in.Changed.Wake()
	defer in.Use.EndRange(r)
	return f.Kernel.Write(o, h, data, off, fl)
}

// pause is how long a buffered write is held back, so that write-back keeps up.
func (f *Files) pause(in *inode.Inode, bytes int) time.Duration {
	switch {
	case in.Cap.Tapering():
		return min(time.Duration(bytes)*time.Microsecond, 100*time.Millisecond)
	case in.Cap.Revoking():
		return 0
	}
	return f.Data.Budget.Pause(bytes, f.Env.Now())
}

func (f *Files) permitWrite(o *op.Op, h *inode.Handle, fl WriteFlags) error {
	switch in := h.Inode; {
	case fl.FromMmap:
		return permission.WriteBack(h)
	case !fl.Cached || in.Mapping == nil:
		return f.Permit.Write(o, h, fl.Append, fl.Kill)
	case in.Cap.Revoking() && in.Cap.Implemented().Has(caps.AuthShared) && in.Flags == 0 && in.Attr.Mode&permission.SetIDBits == 0:
		return nil // the kernel has removed file capabilities itself
	default:
		return in.Asking(func() error { return f.Permit.Write(o, h, fl.Append, fl.Kill) })
	}
}

// WriteData admits the data of a write() and puts it where it belongs. A wait may change everything,
// so the checks begin again after each.
func (f *Files) WriteData(o *op.Op, h *inode.Handle, data []byte, off uint64, appends bool) error {
	// A lock outlasts a crashed process, and has kept other writers out of its range.
	if o.At(mountstate.Storing) && !h.Inode.Locks.Excludes(off, off+uint64(len(data))) {
		return f.confirmWrite(o, h, data, off)
	}
	var charge quota.Charge
	defer f.Quotas.End(&charge)
	for {
		if done, err := f.tryWrite(o, h, data, off, appends, &charge); done || err != nil {
			return err
		}
	}
}

// confirmWrite finishes a write that a crashed process was storing. To repeat it could undo what another
// host has written since. So it succeeds if its data is there, and otherwise fails.
func (f *Files) confirmWrite(o *op.Op, h *inode.Handle, data []byte, off uint64) error {
	in := h.Inode
	r, err := f.Caps.AdmitWrite(o, h, off, uint64(len(data)), false)
	if err != nil {
		return err
	}
	in.Use.BeginWrite()
	defer in.EndWrite()
	life := f.Sessions.Life
	stored, end, err := f.readObjects(o, in, r)
	f.Sessions.CheckFence(o, life, err)
	switch {
	case err != nil:
		return err
	case life != f.Sessions.Life || end < r.End || !bytes.Equal(stored, data):
		return op.ErrLost
	}
	in.Wrote(r)
	o.Reach(mountstate.Written)
	return nil
}

func (f *Files) tryWrite(o *op.Op, h *inode.Handle, data []byte, off uint64, appends bool, charge *quota.Charge) (done bool, err error) {
	in := h.Inode
	r, err := f.Caps.AdmitWrite(o, h, off, uint64(len(data)), appends)
	if err != nil {
		return false, err
	}
	if !f.Quotas.Covers(charge, in, r.End) {
		return false, f.Quotas.Grow(o, charge, in, r.End)
	}
	room, ok, err := f.Data.Admit(o, in, r)
	if !ok {
		return false, err
	}
	buffers := room.Granted && (f.Data.MayBuffer(in) || f.mayBufferShared(h))
	if !buffers && writeback.MustPrecede(in, r) {
		f.Data.Cancel(room)
		return false, f.Data.AwaitProgress(o, in)
	}
	if err := h.Guarded(false); err != nil {
		f.Data.Cancel(room)
		return false, err
	}
	o.Through(h)
	if !appends && in.MayExceed(r.Off) {
		o.Overwriting(in.Attr.Btime)
	}
	if err := in.AdmitData(o, r); err != nil {
		f.Data.Cancel(room)
		return false, err
	}
	f.announceOverwrite(in, r)
	in.Use.NoteWrite(f.Env.Now())
	if !appends && f.Data.Budget.Max > 0 && in.Use.Stride.Wrote(r, buffers) {
		f.Caps.Update(in)
	}
	f.noteFootprint(h, r)
	switch {
	case appends && buffers:
		o.ReachAppending(in.Ino, r.End)
	case appends:
		o.Reach(mountstate.Uncertain)
	case !buffers:
		o.Reach(mountstate.Storing)
	}
	if buffers {
		f.Data.Accept(in, data, r.Off, room)
		if in.Buffer.Streaming() {
			// The rank journals a larger range on the same OSDs, behind all data that is on its way.
			f.Caps.KeepRangeAhead(in, r.End+2*uint64(f.Data.Budget.Limit()))
		}
		if appends && in.Use.Turn.Appended(r) {
			f.Data.Flush(in) // hosts take turns
		}
		o.Reach(mountstate.Written)
		return true, nil
	}
	in.Use.BeginWrite() // Fw stays until what the write has changed can be flushed
	life, losses := f.Sessions.Life, in.Errors.Seq()
	by, at := in.LatestWrite()
	if err = f.Data.WriteThrough(o, in, data, r.Off, room); err == nil {
		f.Env.Reached.Note(by, at)
		in.Wrote(r)
		o.Reach(mountstate.Written)
	} else if _, _, inFirst := in.Layout.Locate(r.Off); inFirst < r.Len() && life == f.Sessions.Life {
		in.Wrote(extent.Range{}) // the times, since some of its objects may have changed
	}
	in.Use.NoteWrite(f.Env.Now())
	in.EndWrite()
	if life != f.Sessions.Life && !appends && f.Sessions.AwaitReclaim(o) == nil && in.Errors.Seq() == losses {
		return false, nil // the file was reclaimed, and writing in place twice does no harm
	}
	return true, err
}

// mayBufferShared reports whether an admitted write may be buffered without Fb. It asks for Fl when a
// lazy handle first needs it.
func (f *Files) mayBufferShared(h *inode.Handle) bool {
	in := h.Inode
	if in.Cap.Implemented().Has(caps.FileBuffer) {
		return false // a revoke of Fb waits until the buffer is empty
	}
	lazy := h.Lazy && in.Cap.Issued().Has(caps.FileLazy)
	if h.Lazy && !lazy && !in.Cap.Reported().Has(caps.FileLazy) {
		in.Use.NoteWrite(f.Env.Now())
		f.Caps.Update(in)
	}
	return (lazy || in.Cap.Region() != nil) && f.Data.Enabled()
}

func (f *Files) noteFootprint(h *inode.Handle, r extent.Range) {
	in := h.Inode
	if h.Lazy || in.Cap.Issued().Has(caps.FileBuffer) || f.Data.Budget.Max <= 0 {
		return
	}
	if in.Use.WroteShared(r) {
		f.Caps.Update(in)
	}
}

// WritePages takes pages that were dirtied through a mapping, whatever caps are held. It writes nothing
// past the end, since those bytes would show when the file grows.
func (f *Files) WritePages(o *op.Op, in *inode.Inode, data []byte, off uint64) (err error) {
	for err == nil {
		if in.Stranded { // older data is still to be written
			err = f.Sessions.AwaitReclaim(o)
		}
		if err != nil || off >= in.Attr.Size {
			break
		}
		data = data[:min(uint64(len(data)), in.Attr.Size-off)]
		r := extent.At(off, len(data))
		switch room, ok, admitErr := f.Data.Admit(o, in, r); {
		case !ok:
			err = admitErr
		case in.AdmitData(o, r) != nil:
			f.Data.Cancel(room)
			return op.ErrLost
		case room.Granted && f.Data.MayBuffer(in) && r.End <= in.Cap.MaxSize():
			f.Data.Accept(in, data, off, room)
			return nil
		case writeback.MustPrecede(in, r):
			f.Data.Cancel(room)
			err = f.Data.AwaitProgress(o, in)
		default:
			in.Use.BeginWrite()
			defer in.EndWrite()
			by, at := in.LatestWrite()
			if err = f.Data.WriteThrough(o, in, data, off, room); err == nil {
				f.Env.Reached.Note(by, at)
				StoredPages(in, r)
			}
			return err
		}
	}
	return err
}

// StoredPages records the time of a write-back that has reached the OSDs.
func StoredPages(in *inode.Inode, r extent.Range) {
	if in.Cap.Implemented().Has(caps.FileWr) {
		in.Wrote(r)
	} else if in.Cap.ID() != 0 {
		// The time can only be flushed under Fw. Asking for it also makes others drop their pages.
		in.WroteLate(in.Wall())
		in.Activate()
	}
}

// SettleWrites waits for the writes in progress and in the buffer, and flushes what they have changed.
func (f *Files) SettleWrites(o *op.Op, in *inode.Inode) error {
	err := f.Data.Drain(o, in, false)
	if err == nil {
		f.Caps.FlushDirty(in)
	}
	return err
}
