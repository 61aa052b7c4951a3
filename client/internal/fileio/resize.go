package fileio

import (
	"cmp"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// ioBits are given up with a truncation (B12).
const ioBits = caps.FileRd | capstate.WriteBits

// Empty is the truncation of O_TRUNC.
func (f *Files) Empty(o *op.Op, in *inode.Inode, killPriv bool) error {
	r := &wire.Request{Op: wire.OpSetattr, Ino: in.Ino, Set: wire.SetSize | wire.SetMtimeNow}
	if killPriv {
		r.Set |= wire.SetKillSuid
	}
	cl, err := f.truncate(o, in, r)
	cl.Release()
	return err
}

// Resize runs a setattr with a size. It returns no call if the cache has the result already.
func (f *Files) Resize(o *op.Op, in *inode.Inode, r *wire.Request) (*request.Call, error) {
	size := r.Attr.Size
	if size > wire.MaxFileBytes { // the rank's refusal would cost the caps and the block count
		return nil, syscall.EFBIG
	}
	var charge quota.Charge
	defer f.Quotas.End(&charge)
	if err := f.Quotas.Resize(o, &charge, in, size); err != nil {
		return nil, err
	}
	if f.truncateWay(in, r, growAsWrite) == growAsWrite {
		return nil, f.grow(o, in, size)
	}
	cl, err := f.truncate(o, in, r)
	in.Kernel.TruncatedBy(o.PID, f.Env.Now())
	return cl, err
}

// grow carries out growAsWrite.
func (f *Files) grow(o *op.Op, in *inode.Inode, size uint64) error {
	end, err := f.Caps.AdmitWrite(o, &inode.Handle{Inode: in, Life: f.Sessions.Life}, size, 0, false)
	if err != nil {
		return err
	}
	if err := in.AdmitAttrs(o, size); err != nil {
		return err
	}
	in.Blocks.Forget()
	in.Wrote(end)
	in.SaveSetAttrs()
	o.Reach(mountstate.Applied) // a repetition would cut off what another host has appended since
	return nil
}

// truncate changes the size in one of the ways after growAsWrite.
func (f *Files) truncate(o *op.Op, in *inode.Inode, r *wire.Request) (_ *request.Call, err error) {
	defer func() {
		if err == nil && r.Attr.Size == 0 {
			f.Env.Losses.Emptied(in.Ino)
		}
	}()
	if err := f.Permit.AddSetIDLoss(o, in, r); err != nil {
		return nil, err
	}
	defer f.Atimes.Carry(in, r.Set)
	if in.MayExceed(r.Attr.Size) {
		o.Removing(in.Attr.Btime)
	}
	if f.truncateWay(in, r, resizeInCache) == resizeInCache {
		if err := in.AdmitAttrs(o, r.Attr.Size); err != nil {
			return nil, err
		}
		if r.Attr.Size < in.Attr.Size {
			f.Data.Truncate(in, r.Attr.Size)
		}
		in.ResizeLocally(r.Attr.Size)
		return nil, nil
	}
	if cl, err := f.TryAsync(o, r); err != nil {
		return nil, err
	} else if cl != nil {
		in.Kernel.Resized(in.Attr.Size)
		return nil, nil
	}
	return f.truncateAtRank(o, in, r)
}

// truncateAtRank gives up within the request all caps that the rank would have to revoke. While the
// request waits the kernel holds write-back of the inode, and an invalidation could block on that (F4, B12).
func (f *Files) truncateAtRank(o *op.Op, in *inode.Inode, r *wire.Request) (*request.Call, error) {
	if in.Mapping != nil {
		in.Mapping.BeginTruncate(r.Attr.Size)
	}
	in.Changes.BeginTruncate()
	defer in.Changes.EndTruncate()
	in.Changed.Wake()
	if err := f.releaseForTruncate(o, in, r); err != nil {
		return nil, err
	}
	f.Caps.FlushDirty(in)
	if r.Attr.Size > in.Attr.Size {
		r.Set |= wire.SetSparse
	}
	size := r.Attr.Size
	cl, err := f.sendTruncate(o, in, r)
	in.Blocks.Forget()
	if err == nil {
		if cl == nil {
			in.AssumeSize(size)
		}
		in.Kernel.Resized(in.Attr.Size)
	}
	return cl, err
}

func (f *Files) releaseForTruncate(o *op.Op, in *inode.Inode, r *wire.Request) error {
	c, attrs := &in.Cap, capability.Conflict{In: in, Bits: capability.AttrBits(r) &^ ioBits}
	stopsIO := c.Implemented()&ioBits != 0 && !c.Revoking() && in.At.IsOpen()
	if stopsIO {
		c.Withhold(ioBits)
		if err := f.Data.Drain(o, in, true); err != nil {
			c.Reissue()
			return err
		}
	}
	if !stopsIO || !c.Revoking() {
		f.Caps.Withdraw(o, attrs, in.At)
	}
	if stopsIO = stopsIO && !c.Revoking() && c.ID() != 0 && in.Buffer == nil; stopsIO {
		f.Caps.GiveUp(in, ioBits)
	}
	if f.Caps.Cede(attrs, in.At) || stopsIO {
		r.Release = append(r.Release, *f.Caps.NewUpdate(in))
	}
	return nil
}

// sendTruncate waits for the reply, or returns no call and no error to answer the kernel early.
//
// Pages without a base must be written back before another host may write. But the kernel writes none
// back while a truncation is unanswered (F4), and the rank may have queued that truncation behind the
// other host's revoke. The kernel then gets its reply first. The request is queued ahead of the
// revoke's answer, and local calls on the file wait for its result.
func (f *Files) sendTruncate(o *op.Op, in *inode.Inode, r *wire.Request) (_ *request.Call, err error) {
	if f.truncateWay(in, r, answerEarly) == askRank {
		return f.Requests.Do(o, r)
	}
	cl, oldSize, waiting := f.Requests.For(o, r), in.Attr.Size, true
	var result error
	in.Changes.BeginEarlyTruncate()
	f.Requests.Start(cl, in)
	in.Go("SETATTR", func(o *op.Op) {
		result = f.Requests.Finish(o, cl)
		in.Changes.EndEarlyTruncate()
		defer in.Save()
		in.Blocks.Forget()
		in.Changed.Wake()
		if waiting {
			return
		}
		cl.Release()
		if result != nil {
			in.RevertSize(oldSize)
			by, _ := cl.Author()
			in.Lose(loss.Entry{What: r.Op.String(), Cause: result, By: []author.Author{by}})
			f.Env.Log.Error().Err(result).Stringer("ino", in.Ino).Msg("a truncation failed after its reply: fsync and close say so")
		}
	})
	for in.Changes.EarlyTruncate() && !in.Kernel.Draining() && err == nil {
		err = o.Wait(cl.Reason(), in.Changed.Next())
	}
	if in.Changes.EarlyTruncate() {
		cl.Detach(o)
	}
	waiting = false
	if in.Changes.EarlyTruncate() {
		in.Changes.PromiseTruncate()
		in.Save()
		return nil, err
	}
	return cl, result
}

// Fallocate grows a file or zeroes a range. Space itself is not reserved: a store that replicates and
// copies on write could not keep such a promise.
func (f *Files) Fallocate(o *op.Op, h *inode.Handle, r extent.Range, grows, zeroes bool) error {
	if r.End < r.Off || r.End > extent.EndOfFile || grows && r.End > wire.MaxFileBytes {
		return syscall.EFBIG
	}
	if err := f.Permit.Fallocate(o, h.Inode, zeroes); err != nil || !grows && !zeroes {
		return err
	}
	if !zeroes && r.Len() > 64<<20 {
		if st, err := f.Requests.Statfs(o); err != nil || r.Len() > st.Avail {
			return cmp.Or(err, error(syscall.ENOSPC))
		}
	}
	var charge quota.Charge
	defer f.Quotas.End(&charge)
	if grows {
		if err := f.Quotas.Resize(o, &charge, h.Inode, r.End); err != nil {
			return err
		}
	}
	if !zeroes {
		return f.fallocate(o, h, r, grows, false)
	}
	return f.Kernel.Bypass(o, h.Inode, r, func() error { return f.fallocate(o, h, r, grows, true) })
}

func (f *Files) fallocate(o *op.Op, h *inode.Handle, r extent.Range, grows, zeroes bool) error {
	in := h.Inode
	err := f.Caps.Need(o, in, h, caps.FileWr)
	if err == nil {
		err = f.Permit.KillFileCaps(o, h)
	}
	if err == nil && !in.Knows(wire.MaskFile) { // the size may only grow
		if err = f.Requests.Fetch(o, in, wire.MaskFile); err == nil {
			err = f.Caps.Need(o, in, h, caps.FileWr)
		}
	}
	if err == nil && zeroes { // buffered data would overwrite the zeros
		err = f.emptyBuffer(o, h, caps.FileWr)
	}
	size := in.Attr.Size
	if grows = grows && r.End > size; err == nil && grows {
		_, err = f.Caps.AdmitWrite(o, h, r.Off, r.Len(), false)
	}
	if err != nil {
		return err
	}
	newSize := in.Attr.Size
	if grows {
		newSize = max(newSize, r.End)
	}
	o.Through(h)
	if zeroes {
		o.Overwriting(in.Attr.Btime)
	}
	if err := in.AdmitAttrs(o, newSize); err != nil {
		return err
	}
	in.Use.BeginWrite()
	defer in.EndWrite()
	in.Use.NoteWrite(f.Env.Now())
	var hole extent.Range
	version, life := in.Blocks.Version(), f.Sessions.Life
	if end := min(r.End, max(size, in.Attr.Size)); zeroes && r.Off < end {
		hole = extent.Between(r.Off, end)
		if !in.Locks.Excludes(hole.Off, hole.End) { // a repetition could zero what another host has written since
			o.Reach(mountstate.Uncertain)
		}
		f.Env.Reached.NoteRemoval(in.LatestWrite()) // an OSD may apply the punch although its answer is lost
		err = f.punch(o, in, hole)
	}
	// The blocks of a concurrent write may not be at the OSDs yet.
	undisturbed := err == nil && in.Blocks.Version() == version && in.Buffer == nil && in.Use.Writes() == 1
	if from, to := in.Layout.Objects(hole.Off, hole.End); undisturbed && to-from <= shortRange {
		in.Blocks.Punched(from, to)
	} else {
		in.Blocks.Forget()
	}
	if err == nil || life == f.Sessions.Life { // a punch that has failed may have changed some objects
		if !grows || err != nil {
			r.End = in.Attr.Size
		}
		in.MarkSparse()
		in.Wrote(extent.Between(in.Attr.Size, r.End))
		in.SaveSetAttrs()
	}
	if err == nil {
		o.Reach(mountstate.Written)
	}
	return err
}

// emptyBuffer waits until bits are held and nothing is buffered, both at once.
func (f *Files) emptyBuffer(o *op.Op, h *inode.Handle, bits caps.Bits) (err error) {
	for in := h.Inode; err == nil && (in.Buffer != nil || !in.Cap.Issued().Has(bits)); {
		if err = f.Data.Settle(o, in); err == nil {
			err = f.Caps.Need(o, in, h, bits)
		}
	}
	return err
}

// punch makes r read as zeros and gives its space back.
func (f *Files) punch(o *op.Op, in *inode.Inode, r extent.Range) error {
	layout, life := in.Layout, f.Sessions.Life
	if in.Dirty.Flushes() > 0 { // an fsync may rely on the objects to show the file's end
		if err := in.At.AwaitSafe(o, in.At.Unsafe()); err != nil {
			return err
		}
	}
	defer in.SaveSetAttrs() // nor do they show it after a punch that fails halfway
	part := func(index uint64) extent.Range {
		return extent.Between(layout.Below(index, r.Off), layout.Below(index, r.End))
	}
	vector := func(index uint64) []wire.ObjOp {
		if part(index).Len() == uint64(layout.ObjectSize) {
			return []wire.ObjOp{{Kind: wire.ObjRemove}}
		}
		return objio.On(wire.ObjZero, part(index))
	}
	for from, to := layout.Objects(r.Off, r.End); from < to; {
		indexes, next, err := f.objectsWithData(o, in, from, to, wire.MaxListed)
		if err != nil {
			return err
		}
		for batch := range slices.Chunk(slices.DeleteFunc(indexes, func(i uint64) bool { return part(i).Len() == 0 }), objectBatch) {
			if life != f.Sessions.Life {
				return op.ErrLost // the new instance has no Fw
			}
			if _, err := f.CallObjects(o, in, batch, vector); err != nil {
				return err
			}
		}
		from = next
	}
	return nil
}
