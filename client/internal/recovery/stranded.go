package recovery

import (
	"cmp"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// strandedFile is what an evicted session had of a file and the cluster may lack.
type strandedFile struct {
	in      *inode.Inode
	rank    *evictedSession // that had its caps
	path    string
	deleted bool // and closed: nobody misses its data

	data              extent.List // by offset in the file; later ones are newer
	attr              wire.Attr
	set               wire.SetMask // of attr, what the rank has not got
	truncSeq, timeSeq uint32

	unstored    bool // data or set are still to be written back, or a write was in flight
	recoverable bool // no loss is to be reported: the rank finds the size in the objects
	baseless    bool // a mapping has pages that may be written back only if nobody else has changed the file
	unlinked    bool // it is open without a name, and needs a cap to stay
	unlocked    bool // the rank has yet to grant the file's locks again
	lost        bool
	asked       []wire.FileLock // that the rank may have granted again
}

// strand takes the buffer out of in, if the eviction costs it anything.
func (r *reclaim) strand(in *inode.Inode) {
	unstored := in.Buffer != nil || in.Dirty.Unsent() || in.Use.Writes() > 0
	unlinked := in.IsFile() && in.Attr.Nlink == 0 && in.Used()
	baseless := in.Mapping.HasBaseless() && !in.Mapping.Lost()
	f, changed := r.files[in], unstored || baseless || in.Dirty.Flushes() > 0
	switch {
	case f == nil && !changed && !unlinked && in.Locks.Empty():
		return
	case f == nil:
		f = &strandedFile{in: in, path: in.Path(), deleted: in.Attr.Nlink == 0 && !in.Used()}
		r.files[in] = f
		in.Stranded = true
		in.Ref()
		fallthrough
	case changed && !f.unstored: // an earlier reclaim has put its data back
		f.rank = r.ranks[in.At]
		f.data = in.Buffer.All()
		f.attr, f.set = in.Attr, in.Dirty.Mask()
		f.truncSeq, f.timeSeq = in.TruncSeq, in.TimeSeq
		f.unstored = unstored || baseless
		f.recoverable = !unstored
		f.baseless = baseless
		r.Data.Drop(in)
	}
	f.unlinked = unlinked
	f.unlocked = !in.Locks.Empty()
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

// restore gets the locks back and then the right to write. It reports whether nothing is lost.
func (r *reclaim) restore(o *op.Op, f *strandedFile) bool {
	if f == nil {
		return true
	}
	var err error
	if f.unlocked && !r.over() {
		err = r.relock(o, f)
	}
	if err == nil && (f.unstored || f.unlinked) {
		err = r.reopen(o, f)
	}
	if r.over() {
		return false // the next reclaim goes on with it
	}
	if err != nil {
		r.lose(f)
	}
	return !f.lost
}

func (r *reclaim) relock(o *op.Op, f *strandedFile) error {
	locks := slices.Collect(f.in.Locks.All())
	f.unlocked = len(locks) > 0
	for i, l := range locks {
		l.Ticket, f.asked = 0, locks[:i+1]
		req := &wire.Request{Op: wire.OpSetlk, Flags: wire.ReqReclaim, Ino: f.in.Ino, Lock: l}
		if err := r.ask(o, f.rank, r.newCall(req, func(*wire.Reply) { f.unlocked = i < len(locks)-1 })); err != nil {
			return err
		}
	}
	return nil
}

var errNoBuffering = errors.New("the rank does not grant Fb")

// reopen needs Fb. Only then does another client that opens the file wait for the old data. Beside
// readers it gets Fb by asking for a turn, as an appender does.
func (r *reclaim) reopen(o *op.Op, f *strandedFile) error {
	const tries, pause = 50, 20 * time.Millisecond
	in := f.in
	// The reply waits for the size recovery, which would overwrite the mtime.
	err := r.ask(o, f.rank, r.newCall(&wire.Request{Op: wire.OpGetattr, Ino: in.Ino, Mask: inode.StatMask}, nil))
	if !f.unstored {
		return err
	}
	f.deleted = f.deleted || (errors.Is(err, syscall.ESTALE) || err == nil && in.Attr.Nlink == 0) && !in.Used()
	for try := 0; err == nil && try < tries; try++ {
		open := &wire.Request{Op: wire.OpOpen, Flags: wire.ReqReclaim, Ino: in.Ino, Want: capstate.WantWrite | caps.FileExcl,
			Attr: wire.SetAttr{Size: f.attr.Size}}
		err = r.ask(o, f.rank, r.newCall(open, func(m *wire.Reply) {
			if in.Cap.Issued().Has(caps.FileWr|caps.FileBuffer) && !in.Cap.Revoking() && in.TruncSeq == f.truncSeq {
				if len(f.data) > 0 && !f.deleted {
					r.noteSnapshot(m, f.path, in.Attr.UID)
				}
				r.rebuffer(f)
			}
		}))
		in.Activate()
		if err != nil || !f.unstored {
			return err
		}
		o.Unlocked(func() { time.Sleep(pause) })
	}
	return cmp.Or(err, errNoBuffering)
}

func (r *reclaim) rebuffer(f *strandedFile) {
	in := f.in
	for _, e := range f.data {
		r.Data.Put(in, e.Data, e.Off)
	}
	f.data, f.unstored = nil, false
	if f.baseless && in.Mapping.HasBaseless() {
		in.Mapping.NoteBaseless()
	}
	in.Reapply(f.attr, f.set, f.timeSeq)
	r.Data.Flush(in)
}

// lose gives up what has not been restored, and reports it.
func (r *reclaim) lose(f *strandedFile) {
	in, losses := f.in, r.Data.Losses
	if f.unlocked && !in.Locks.Empty() {
		r.lostLocks = true
		in.Errors.LoseLocks(r.life)
		in.Locks.Clear(in.LockMirror())
		for _, l := range f.asked {
			r.Locks.UnlockOwner(in, l.Owner, l.Flock)
		}
		losses.Add(loss.Loss{Path: f.path, What: loss.Locks, UID: in.LockUID}, nil, op.ErrLost)
		r.Env.Log.Error().Stringer("ino", in.Ino).Str("file", f.path).Msg("evicted: the file's locks are lost")
	}
	f.unstored = f.unstored && !f.recoverable
	switch {
	case !f.unstored || f.deleted:
	case len(f.data) > 0:
		losses.Writes(in, f.path, uint64(f.data.Bytes()), op.ErrLost)
	default:
		in.Fail(op.ErrLost)
		losses.Add(loss.Loss{Path: f.path, What: loss.Attrs, UID: in.Attr.UID}, nil, op.ErrLost)
		r.Env.Log.Error().Stringer("ino", in.Ino).Str("file", f.path).Msg("evicted: size and times of the last writes may be lost")
	}
	f.lost, f.unlocked, f.unstored, f.data = f.lost || f.unstored, false, false, nil
}
