package recovery

import (
	"cmp"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// strandedFile is what an evicted session had of a file and the cluster may lack.
type strandedFile struct {
	in      *inode.Inode
	rank    *evictedSession // that had its caps
	path    string
	deleted bool // and closed: nobody misses its data
	// discarded: a deletion by this client has taken effect, so no later change relies on the data.
	discarded bool

	data              extent.List // by offset in the file; later ones are newer
	attr              wire.Attr
	set               wire.SetMask // of attr, what the rank has not got
	truncSeq, timeSeq uint32

	runs       []author.Run // that have left data or attr
	overwrites author.Overwrites
	due        int // so many of them precede every loss
	restored   int // and so many are in the buffer again

	unstored    bool // data or set are still to be written back, or a write was in flight
	recoverable bool // no loss is to be reported: the rank finds the size in the objects
	baseless    bool // a mapping has pages that may be written back only if nobody else has changed the file
	mapped      bool // the kernel may have stores to a mapping that the client has not seen
	storing     bool // the write-back of such stores was under way, and may fail
	unlinked    bool // it is open without a name, and needs a cap to stay
	unlocked    bool // the rank has yet to grant the file's locks again
	lost        bool
	asked       []wire.FileLock // that the rank may have granted again
	// refused has the owners of the locks that the rank has refused, if the other owners can keep theirs.
	refused map[holders.Owner]bool
}

// strand takes the buffer out of in, if the eviction costs it anything.
func (r *reclaim) strand(in *inode.Inode) {
	unstored := in.Buffer != nil || in.Dirty.Unsent() || in.Use.Writes() > 0
	unlinked := in.IsFile() && in.Attr.Nlink == 0 && in.Used()
	baseless := in.Mapping.HasBaseless() && !in.Mapping.Lost()
	f, changed := r.files[in], unstored || baseless || in.Dirty.Flushes() > 0
	switch {
	case f == nil && !changed && !unlinked && !in.Mapping.MayBeDirty() && in.Locks.Empty():
		return
	case f == nil:
		f = &strandedFile{in: in, path: in.Path(), deleted: in.Attr.Nlink == 0 && !in.Used()}
		f.discarded = f.deleted
		r.files[in] = f
		in.Stranded = true
		in.Save() // a successor must not count on the buffer, which goes now
		in.Ref()
		fallthrough
	case changed && !f.unstored: // an earlier reclaim has put its data back
		f.rank = r.ranks[in.At]
		f.data = in.Buffer.All()
		f.runs = in.Runs()
		f.overwrites = in.Overwrites()
		f.attr, f.set = in.Attr, in.Dirty.Mask()
		f.truncSeq, f.timeSeq = in.TruncSeq, in.TimeSeq
		f.unstored = unstored || baseless
		f.recoverable = !unstored
		f.baseless = baseless
		r.Data.Drop(in)
	case f.restored > 0: // it has put a part back, which f still has
		r.Data.Drop(in)
	}
	f.due, f.restored = 0, 0
	f.mapped = in.Mapping.MayBeDirty()
	f.storing = f.storing || in.Mapping.IsWriting()
	f.unlinked = unlinked
	f.unlocked = !in.Locks.Empty()
	f.refused = nil
}

// retake takes back a flush that rank has not applied, unless a truncation has outdated it.
func (f *strandedFile) retake(e *session.Entry, rank *evictedSession) {
	if e.Flush.TruncSeq != f.truncSeq {
		return
	}
	if !rank.inherited { // it may have been applied, and overwritten since
		f.rank = rank
	}
	f.recoverable = (e.Recoverable || e.Flush.Appended) && (f.recoverable || !f.unstored)
	f.unstored = true
	f.set |= e.Flush.Set
	if len(e.Flush.Inline) > 0 {
		f.data = slices.Insert(f.data, 0, extent.Extent{Data: e.Flush.Inline})
		f.recoverable = false
	}
}

// restore gets the locks back, and then writes what is due.
func (r *reclaim) restore(o *op.Op, f *strandedFile) {
	var err error
	if f.unlocked && !r.over() {
		err = r.relock(o, f)
	}
	if err == nil && (f.hasDue() || f.unlinked) {
		err = r.reopen(o, f)
	}
	if err != nil && !r.over() { // else the next reclaim goes on with it
		r.lose(f)
	}
}

// relock asks for all locks of a file, and returns the first refusal.
func (r *reclaim) relock(o *op.Op, f *strandedFile) (refusal error) {
	locks, refused := slices.Collect(f.in.Locks.All()), map[holders.Owner]bool{}
	// A loss of the file's data concerns all its owners, and a program that uses the library is the only one.
	eachAlone := !f.unstored && r.Env.State != nil
	f.unlocked = len(locks) > 0
	for i, l := range locks {
		l.Ticket, f.asked = 0, locks[:i+1]
		req := &wire.Request{Op: wire.OpSetlk, Flags: wire.ReqReclaim, Ino: f.in.Ino, Lock: l}
		err := r.ask(o, f.rank, r.newCall(req, func(*wire.Reply) { f.unlocked = i < len(locks)-1 || len(refused) > 0 }))
		if err != nil && (!eachAlone || r.over()) {
			return err
		}
		if err != nil {
			refused[holders.OwnerOf(l)] = true
			refusal = cmp.Or(refusal, err)
		}
	}
	if refusal != nil {
		f.refused = refused
	}
	return refusal
}

var errNoBuffering = errors.New("the rank does not grant Fb")

// refresh gets a cap. The reply waits for the size recovery, which would overwrite the mtime.
func (r *reclaim) refresh(o *op.Op, f *strandedFile) error {
	in := f.in
	err := r.ask(o, f.rank, r.newCall(&wire.Request{Op: wire.OpGetattr, Ino: in.Ino, Mask: inode.StatMask}, nil))
	f.deleted = f.deleted || (errors.Is(err, syscall.ESTALE) || err == nil && in.Attr.Nlink == 0) && !in.Used()
	return err
}

// deletedByOthers follows a refresh.
func (f *strandedFile) deletedByOthers() bool {
	return f.attr.Nlink > 0 && f.in.Attr.Nlink == 0 && !f.discarded
}

// claim asks for the right to write, which the rank refuses if another client has changed the file.
func (r *reclaim) claim(o *op.Op, f *strandedFile, then func(*wire.Reply)) error {
	open := &wire.Request{Op: wire.OpOpen, Flags: wire.ReqReclaim, Ino: f.in.Ino, Want: capstate.WantWrite | caps.FileExcl,
		Attr: wire.SetAttr{Size: f.attr.Size}}
	defer f.in.Activate()
	return r.ask(o, f.rank, r.newCall(open, then))
}

// reopen needs Fb. Only then does another client that opens the file wait for the old data. Beside
// readers it gets Fb by asking for a turn, as an appender does.
func (r *reclaim) reopen(o *op.Op, f *strandedFile) error {
	const tries, pause = 50, 20 * time.Millisecond
	in := f.in
	if err := r.refresh(o, f); err != nil || !f.hasDue() {
		return err
	}
	for range tries {
		err := r.claim(o, f, func(m *wire.Reply) {
			if in.Cap.Issued().Has(caps.FileWr|caps.FileBuffer) && !in.Cap.Revoking() && in.TruncSeq == f.truncSeq {
				if len(f.data) > 0 && !f.deleted {
					r.noteSnapshot(m, f.path, in.Attr.UID)
				}
				r.rebuffer(f)
			}
		})
		if err != nil || !f.hasDue() {
			return err
		}
		o.Unlocked(func() { time.Sleep(pause) })
	}
	return errNoBuffering
}

func (r *reclaim) rebuffer(f *strandedFile) {
	in, attr := f.in, f.attr
	for _, e := range f.dataOf(f.restored, f.due) {
		r.Data.Put(in, e.Data, e.Off)
	}
	f.restored = f.due
	if len(f.runs) > 0 {
		r.buffered = append(r.buffered, restoredData{in: in, from: f.runs[0].At, losses: in.Errors.Seq()})
	}
	if f.restored < len(f.runs) {
		attr.Size = f.runs[f.restored-1].Size
	} else {
		f.data, f.unstored = nil, false
		if f.baseless && in.Mapping.HasBaseless() {
			in.Mapping.NoteBaseless()
		}
	}
	in.Reapply(attr, f.set, f.timeSeq)
	r.Data.Flush(in)
}

// lose gives up what has not been restored, and reports it.
func (r *reclaim) lose(f *strandedFile) {
	if f.unlocked && !f.in.Locks.Empty() {
		r.loseLocks(f)
	}
	if f.unstored && !f.recoverable {
		r.loseData(f)
		f.lost = true
	}
	f.unlocked = false
	f.unstored = false
	f.data = nil
}

func (r *reclaim) loseLocks(f *strandedFile) {
	in := f.in
	isKept := func(l wire.FileLock) bool { return f.refused != nil && !f.refused[holders.OwnerOf(l)] }
	lost := slices.DeleteFunc(slices.Collect(in.Locks.All()), isKept)
	var lockers []author.Author
	for _, l := range lost {
		losers := in.EnsureHolders().Lose(r.search, in.Ino, l)
		for _, holder := range losers {
			r.cuts.AddLock(holder)
		}
		lockers = append(lockers, losers[0])
		r.spreadDue = true
	}
	if in.IsFile() && !in.Use.Opens().Any() { // no close will come
		in.Holders.CloseAll()
	}
	bystanders := in.Holders.Bystanders(r.search, in.Ino)
	if f.unstored && !f.recoverable { // the loss of the data ends all writing
		bystanders = slices.DeleteFunc(bystanders, func(h *mountstate.File) bool { return h.Write })
	}
	in.Errors.LoseLocks(r.life, bystanders)
	for _, l := range lost {
		l.Type = wire.LockUnlock
		in.Locks.Grant(in.LockMirror(), l)
	}
	if in.Locks.Empty() {
		in.Locks.Clear(in.LockMirror())
	}
	for _, l := range f.asked {
		if !isKept(l) {
			r.Locks.UnlockOwner(in, l.Owner, l.Flock)
		}
	}
	r.Env.Losses.Add(loss.Entry{What: loss.Locks, Ino: in.Ino, Path: f.path, Owner: in.LockUID, By: slices.Compact(lockers), Cause: op.ErrLost})
	r.Env.Log.Error().Stringer("ino", in.Ino).Str("file", f.path).Msg("evicted: the file's locks are lost")
}

func (r *reclaim) loseData(f *strandedFile) {
	in, runs := f.in, f.runs[f.restored:]
	stops := !f.discarded && len(runs) > 0
	x := loss.Entry{Path: f.path, Cause: op.ErrLost, By: in.WritersSince(0)}
	if len(runs) > 0 { // a run may have several authors
		x.By = in.WritersSince(runs[0].At)
	}
	work := lostWork{file: in}
	switch rest := f.dataOf(f.restored, len(f.runs)); {
	case f.deleted && !stops:
	case f.deleted: // by another host, which may have copied the file without these writes
		x.What = loss.Data
		x.Ino = in.Ino
		x.Owner = in.Attr.UID
		x.Bytes = uint64(rest.Bytes())
		x.FailsSyncs = true
		work.number = r.Env.Losses.Add(x)
	case len(rest) > 0:
		x.What = loss.Data
		x.Bytes = uint64(rest.Bytes())
		x.Guards = true
		in.Errors.LoseData(r.life)
		var first author.Order
		if len(runs) > 0 {
			first = runs[0].At
		}
		r.Locks.NoteLostWrite(in.Ino, first)
		in.Blocks.Forget()
		work.number = in.Lose(x)
		r.Env.Log.Error().Stringer("ino", in.Ino).Str("file", f.path).Uint64("bytes", x.Bytes).
			Msg("buffered writes are lost: fsync and close say so")
	default:
		x.What = loss.Attrs
		work.number = in.Lose(x)
		r.Env.Log.Error().Stringer("ino", in.Ino).Str("file", f.path).Msg("evicted: size and times of the last writes may be lost")
	}
	if stops {
		for _, run := range runs {
			r.cutRun(run)
		}
		r.lostWork = append(r.lostWork, work)
	}
}
