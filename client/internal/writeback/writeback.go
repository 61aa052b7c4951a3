// Package writeback decides when buffered data goes to the OSDs, and admits new writes (room.go).
// Data leaves
//
//   - when the oldest is half of dirty_expire old, so that it is durable with its size in time (B7);
//   - an object at a time, when that has been written to its end;
//   - from all files, when more than half of dirty_max is buffered;
//   - before Fb is given up, before a truncation, and at fsync and sync.
//
// No data leaves before the file's creation is durable. If rank and client both died then, nothing
// would ever delete its objects.
package writeback

import (
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inline"
	"github.com/capstan-fs/capstan/client/internal/inlinestate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// refusalPatience is how long a refused flight may keep somebody waiting; below any revoke_deadline.
const refusalPatience = int64(time.Second)

// trimPeriod is how long the mount must buffer nothing before the memory for copies of buffers is freed.
const trimPeriod = int64(5 * time.Second)

// Writer has the buffers of one client.
type Writer struct {
	Env      *op.Env
	Sessions *session.Set
	Store    *objio.Store
	Caps     *capability.Manager
	Inline   *inline.Cache
	Ahead    *readahead.Cache
	Files    *inode.Set // that have a buffer
	Budget   buffer.Budget

	Through, Flights atomic.Uint64
	StoredAt         atomic.Int64 // when a flight last reached the OSDs
	// full: an OSD has refused data for lack of space. Until a write succeeds none is buffered, so
	// that write() reports it.
	full atomic.Bool

	trimmedAt int64 // by Tick

	queued  atomic.Bool
	mu      lock.Leaf
	outbox  []*flight // leave when an operation unlocks
	refused []*flight // by a full OSD; sent again at the next tick
}

type flight struct {
	*buffer.Flight
	in           *inode.Inode
	life         uint64
	barrier      wire.Epoch
	by           author.Author // of the file's last write before the launch
	at           author.Order
	awaitedSince int64 // it was refused while somebody waited; 0: it was not
}

// Enabled reports whether writes may be buffered at all.
func (w *Writer) Enabled() bool { return w.Budget.Max > 0 && !w.full.Load() }

// MayBuffer reports whether Fb allows that for a file. It stays issued during step 1 of a revoke.
func (w *Writer) MayBuffer(in *inode.Inode) bool {
	return in.Holds(caps.FileBuffer|caps.FileWr) && w.Enabled()
}

// Put buffers an admitted write.
func (w *Writer) Put(in *inode.Inode, data []byte, off uint64) {
	w.mirror(in, data, off)
	w.put(in, data, off, w.launch)
}

// mirror is the first half of Put, after which a successor process would find the data.
func (w *Writer) mirror(in *inode.Inode, data []byte, off uint64) {
	if in.Buffer == nil {
		w.newBuffer(in, w.Env.State.OpenBuffer(in.Ino))
	}
	in.Buffer.Mirror(data, off)
}

// put is the second half. It calls ripe for each object that should leave now.
func (w *Writer) put(in *inode.Inode, data []byte, off uint64, ripe func(*inode.Inode, *buffer.Object)) {
	w.outdate(in, extent.At(off, len(data)))
	in.Buffer.Put(data, off, w.Env.Now, func(ob *buffer.Object) { ripe(in, ob) })
}

func (w *Writer) newBuffer(in *inode.Inode, mirror *mountstate.FileBuffer) {
	in.Buffer = buffer.New(&w.Budget, w.Store.Granter, in.Ino, in.Layout)
	in.Buffer.MirrorIn(mirror)
	w.Files.Add(in)
}

// Inherit buffers what a crashed process has left of a file, and sends nothing. left may be nil.
func (w *Writer) Inherit(in *inode.Inode, left *mountstate.FileBuffer) {
	if left.Empty() {
		left.Close()
		return
	}
	w.newBuffer(in, left)
	for off, data := range left.Extents() {
		w.put(in, data, off, func(*inode.Inode, *buffer.Object) {})
	}
}

// outdate tells the caches of a write.
func (w *Writer) outdate(in *inode.Inode, r extent.Range) {
	in.Blocks.Wrote(r)
	w.Ahead.Drop(in.Ahead, r, 1)
}

// Flush begins to send what is buffered of a file now.
func (w *Writer) Flush(in *inode.Inode) {
	if b := in.Buffer; b != nil && !w.FlushInline(in, false) {
		b.BeginFlush()
		w.launchAll(in)
	}
}

// FlushAll does so for every file.
func (w *Writer) FlushAll(o *op.Op) {
	for in := range w.Files.Each(o) {
		w.Flush(in)
	}
}

// Created sends what has waited for the file's creation to be durable.
func (w *Writer) Created(in *inode.Inode) {
	if in.Buffer == nil {
		return
	}
	for _, ob := range in.Buffer.Objects {
		if ob.LetGo() {
			w.launch(in, ob)
		}
	}
}

func (w *Writer) launchAll(in *inode.Inode) {
	for _, ob := range in.Buffer.Objects {
		w.launch(in, ob)
	}
}

func (w *Writer) launch(in *inode.Inode, ob *buffer.Object) {
	switch {
	case !ob.Ready():
	case in.Changes.Creating():
		ob.HoldBack()
		in.At.HurryJournal()
	default:
		in.Dirty.DataLaunched()
		in.Inline.Forbid()
		w.Flights.Add(1)
		f := &flight{Flight: in.Buffer.Launch(ob), in: in, life: w.Sessions.Life, barrier: w.Store.Barrier()}
		if !in.Stranded { // a reclaim puts back only a part of the history
			f.by, f.at = in.LatestWrite()
		}
		w.queue(&w.outbox, f)
	}
}

func (w *Writer) queue(list *[]*flight, flights ...*flight) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*list = append(*list, flights...)
	w.queued.Store(true)
}

func (w *Writer) take(list *[]*flight) (flights []*flight) {
	w.mu.Lock()
	defer w.mu.Unlock()
	flights, *list = *list, nil
	return flights
}

// Send submits the flights that were launched. It is called without locks.
func (w *Writer) Send() {
	if !w.queued.Load() || !w.queued.Swap(false) {
		return
	}
	flights := w.take(&w.outbox)
	if slices.ContainsFunc(flights, func(f *flight) bool { return f.Bytes >= extent.JoinMax }) {
		go w.submit(flights) // the kernel holds the file's next write until the reply, so the checksum comes after it
	} else {
		w.submit(flights)
	}
}

func (w *Writer) submit(flights []*flight) {
	for _, f := range flights {
		departure := w.Budget.Depart(w.Env.Now())
		f.Store.SubmitGranted(f.Object, f.Ops, f.barrier, completion(f.in, f.Object, func(o *op.Op, err error) {
			stored := f.Bytes
			if err != nil {
				stored = 0
			}
			w.Budget.Arrive(departure, stored, w.Env.Now())
			w.landed(o, f, err)
		}))
	}
}

// completion returns one that runs done with in locked.
func completion(in *inode.Inode, obj wire.ObjectID, done func(*op.Op, error)) objio.Done {
	return func(errno uint32, _ []wire.ObjResult, err error) {
		run := func(o *op.Op) { done(o, objio.Err(obj, errno, err)) }
		if err == nil {
			in.Run("", run)
		} else {
			go in.Run("", run) // the map that shows a fence holds a lock that starting anew takes
		}
	}
}

func (w *Writer) landed(o *op.Op, f *flight, err error) {
	in := f.in
	w.Sessions.CheckFence(o, f.life, err)
	dropped := f.life != w.Sessions.Life || !in.Buffer.Has(f.Flight)
	if !dropped && err == syscall.ENOSPC && w.keepRefused(f) {
		return
	}
	f.Release()
	if dropped {
		return
	}
	if err == nil {
		w.StoredAt.Store(w.Env.Now())
		w.Env.Reached.Note(f.by, f.at)
		in.Cap.NoteProgress()
	} else {
		in.LoseWrites(loss.Entry{Bytes: uint64(f.Bytes), Cause: err, By: in.WritersSince(0), Guards: true})
		if err == syscall.ENOSPC {
			w.full.Store(true)
		}
	}
	// A loss is recorded by now, so a successor finds either the record or the data.
	if _, again := in.Buffer.Land(f.Flight); again != nil {
		w.launch(in, again)
	}
	in.Changed.Wake()
	if len(in.Buffer.Objects) == 0 {
		w.emptied(in)
	}
}

// keepRefused decides whether a flight is sent again that an OSD has refused despite its grant, because
// its host has filled up or the PG has moved. The data is kept until there is room, unless that would
// block an fsync, a truncation, a revoke or the file's removal.
func (w *Writer) keepRefused(f *flight) bool {
	switch in, now := f.in, w.Env.Now(); {
	case !w.Store.Metered || in.Attr.Nlink == 0 && !in.Used():
		return false
	case !in.Changed.Awaited():
		f.awaitedSince = 0
	case f.awaitedSince == 0:
		f.awaitedSince = now
	case now-f.awaitedSince > refusalPatience:
		return false
	}
	f.in.Changed.Wake() // those who still wait register again
	w.Budget.Wake()     // a writer may have to get ENOSPC
	w.queue(&w.refused, f)
	return true
}

// emptied ends a buffer, and flushes size and times after the data if they are due.
func (w *Writer) emptied(in *inode.Inode) {
	in.Buffer = nil
	w.Files.Remove(in)
	in.Save()
	in.Reconsider()
	switch {
	case in.Removed() || in.Attr.Nlink == 0 && in.Dirty.Flushes() > 0:
	case !in.At.IsOpen() || in.Cap.Revoking() || in.Cap.ID() == 0:
	case in.Use.Opens().Write == 0:
		w.Caps.EndWriting(in)
	case in.Use.Turn.Short() && !in.HasLateTime() && !in.ChangingData():
		// Giving up the caps unasked saves the next appender the rest of the quantum.
		in.Use.Turn.End()
		w.Caps.Relinquish(in, caps.FileMask)
	case in.Dirty.Unsent() && w.Env.Now()-in.Dirty.Since() >= w.Caps.DirtyExpire/2:
		w.Caps.UpdateSoon(in)
	}
}

// FlushInline sends a small file's data to the rank with its size, and gives up writing (I1). It
// reports whether it could.
func (w *Writer) FlushInline(in *inode.Inode, syncing bool) bool {
	if in.Buffer == nil || w.Env.Wrong != 0 || !inlineCandidate(in, syncing).GoesInline() {
		return false
	}
	parts, all := in.Buffer.Parts(extent.Between(0, in.Attr.Size))
	if !all {
		return false
	}
	data := make([]byte, in.Attr.Size)
	parts.CopyTo(data)
	defer w.dropped(in)    // last: a rename that finds no buffered file must follow the update
	defer in.Buffer.Drop() // a successor needs the buffer's copy until the update is in the mount's state
	in.Buffer = nil
	in.Inline.BeginSend()
	w.Caps.GiveUp(in, capstate.WriteBits)
	update := w.Caps.NewUpdate(in)
	update.Inline = data
	in.At.SendUpdate(update, false)
	w.Inline.Put(in, data)
	in.Save()
	return true
}

func inlineCandidate(in *inode.Inode, syncing bool) inlinestate.Candidate {
	opens := in.Use.Opens()
	return inlinestate.Candidate{
		Size:    in.Attr.Size,
		Limit:   in.Inline.Limit(),
		Sparse:  in.Attr.Sparse,
		Deleted: in.Attr.Nlink == 0,

		HasCaps:       in.Holds(caps.FileBuffer|caps.FileWr|caps.FileCache) && in.Cap.Pending().Has(caps.FileCache) && in.At.IsOpen(),
		SizeFlushable: in.Dirty.Flushable() && in.Dirty.HasSize(),

		OpenForWriting: opens.Write > 0,
		Syncing:        syncing,
		MayBeMapped:    opens.ReadWrite > 0 || in.Mapping.MayBeDirty(),
		Changing:       in.ChangingData(),
	}
}

// Drop forgets what is buffered of a file, flights included, and returns how much that was.
func (w *Writer) Drop(in *inode.Inode) (bytes int64) {
	if in.Buffer != nil {
		bytes, in.Buffer = in.Buffer.Drop(), nil
		w.dropped(in)
	}
	return bytes
}

// Truncate drops the data beyond size of a file that is OnlyBuffered.
func (w *Writer) Truncate(in *inode.Inode, size uint64) {
	all, since := in.Buffer.All(), in.Buffer.Since()
	w.Drop(in)
	for _, e := range all {
		if e.Off < size {
			w.Put(in, e.Data[:min(e.End(), size)-e.Off], e.Off)
		}
	}
	if in.Buffer != nil {
		in.Buffer.Replaces(since)
	}
}

func (w *Writer) dropped(in *inode.Inode) {
	w.Files.Remove(in)
	in.Changed.Wake()
}

// Reset follows an eviction, which has taken all buffers.
func (w *Writer) Reset() {
	w.take(&w.outbox)
	w.full.Store(false)
}

// AwaitProgress flushes a file and waits for its next change.
func (w *Writer) AwaitProgress(o *op.Op, in *inode.Inode) error {
	w.Flush(in)
	return wait(o, in)
}

func wait(o *op.Op, in *inode.Inode) error {
	if in.Changes.Creating() {
		return in.Wait(o, op.ForJournal)
	}
	return in.Wait(o, op.ForObjects)
}

// Settle waits until what is buffered of a file now is stored, or lost.
func (w *Writer) Settle(o *op.Op, in *inode.Inode) error {
	upTo, size := w.Budget.Seq(), in.Attr.Size
	for in.Buffer.HoldsUpTo(upTo) {
		if in.Buffer.Goal() < upTo {
			w.Flush(in)
			if in.Buffer == nil {
				break // it went inline
			}
		}
		if err := wait(o, in); err != nil {
			return err
		}
	}
	if b := in.Buffer; b != nil {
		b.Settled(size)
	}
	return nil
}

// SettleAll flushes the files that pass at once, and then settles each.
func (w *Writer) SettleAll(o *op.Op, pass func(*inode.Inode) bool) (err error) {
	var files []*inode.Inode
	for in := range w.Files.Each(o) {
		if pass(in) {
			files = append(files, in)
			w.Flush(in)
		}
	}
	for i := 0; i < len(files) && err == nil; i++ {
		mark := files[i].Lock(o)
		err = w.Settle(o, files[i])
		o.Unlock(mark)
	}
	return err
}

// Drain waits until a file has no buffer and no write in progress, and with reads no read.
func (w *Writer) Drain(o *op.Op, in *inode.Inode, reads bool) (err error) {
	busy := func() bool { return in.Use.Writes() > 0 || in.Buffer != nil || reads && in.Use.Reads() > 0 }
	for err == nil && busy() {
		w.Flush(in)
		if busy() {
			err = wait(o, in)
		}
	}
	return err
}

// Discard drops what nobody can read any more, since the file has no name and is not open. It reports
// whether nothing is on its way either.
func (w *Writer) Discard(in *inode.Inode) bool {
	if in.HeldElsewhere {
		w.Flush(in)
		if in.Buffer == nil && in.Dirty.Unsent() && in.Cap.ID() != 0 {
			w.Caps.EndWriting(in)
		}
		return in.Buffer == nil
	}
	if in.Buffer.Flying() {
		return false // the rank deletes the objects at the release, and no write may come after that
	}
	w.Drop(in)
	if in.Dirty.DataAhead() && in.Dirty.HasSize() && in.Cap.ID() != 0 {
		w.Caps.EndWriting(in) // it deletes only as many objects as the size says
	}
	in.Dirty.Discard()
	w.Caps.Inodes.Active.Remove(in)
	return true
}

// Tick begins the flushes that are due.
func (w *Writer) Tick(o *op.Op, now int64) {
	if state := w.Env.State; state != nil && now-w.trimmedAt >= trimPeriod {
		w.trimmedAt = now
		if err := state.Buffers.Trim(); err != nil {
			w.Env.Log.Warn().Err(err).Msg("free the copies of buffers")
		}
	}
	if refused := w.take(&w.refused); refused != nil {
		w.queue(&w.outbox, refused...)
	}
	for in := range w.Files.Each(o) {
		if since := in.Buffer.Since(); since != 0 && now-since >= w.Caps.DirtyExpire/2 {
			w.Flush(in)
		}
	}
}
