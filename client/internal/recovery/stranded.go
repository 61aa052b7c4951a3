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
	"github.com/capstan-fs/capstan/wire"
)

// strandedFile is what an evicted session had of a file and the cluster may lack.
type strandedFile struct {
	in      *inode.Inode
	path    string
	deleted bool // and closed: nobody misses its data

	data              extent.List // by offset in the file; later ones are newer
	attr              wire.Attr
	set               wire.SetMask // of attr, what the rank has not got
	truncSeq, timeSeq uint32

	unstored bool // data or set are still to be written back, or a write was in flight
	unlocked bool // the rank has yet to grant the file's locks again
	lost     bool
	asked    []wire.FileLock // that the rank may have granted again
}

// strand takes the buffer out of in, if the eviction costs it anything.
func (r *reclaim) strand(in *inode.Inode) {
	unstored := in.Buffer != nil || in.Dirty.Unsent() || in.Use.Writes() > 0
	if in.Stranded = unstored || in.Dirty.Flushes() > 0 || !in.Locks.Empty(); in.Stranded {
		in.Ref()
		r.files[in] = &strandedFile{in: in, path: in.Path(), deleted: in.Attr.Nlink == 0 && !in.Used(), data: in.Buffer.All(),
			attr: in.Attr, set: in.Dirty.Mask(), truncSeq: in.TruncSeq, timeSeq: in.TimeSeq, unstored: unstored,
			unlocked: !in.Locks.Empty()}
		r.Data.Drop(in)
	}
}

// restore gets the locks back and then the right to write. It reports whether nothing is lost.
func (r *reclaim) restore(o *op.Op, f *strandedFile) bool {
	if f != nil && (f.unlocked && r.relock(o, f) != nil || f.unstored && r.reopen(o, f) != nil) {
		r.lose(f)
	}
	return f == nil || !f.lost
}

func (r *reclaim) relock(o *op.Op, f *strandedFile) error {
	locks := slices.Collect(f.in.Locks.All())
	f.unlocked = len(locks) > 0
	for i, l := range locks {
		l.Ticket, f.asked = 0, locks[:i+1]
		req := &wire.Request{Op: wire.OpSetlk, Flags: wire.ReqReclaim, Ino: f.in.Ino, Lock: l}
		if err := r.ask(o, req, func() { f.unlocked = i < len(locks)-1 }); err != nil {
			return err
		}
	}
	return nil
}

var errNoBuffering = errors.New("the rank does not grant Fb")

// reopen needs Fb. Only then does another client that opens the file wait for the old data.
func (r *reclaim) reopen(o *op.Op, f *strandedFile) error {
	const tries, pause = 50, 20 * time.Millisecond
	in := f.in
	// The reply waits for the size recovery, which would overwrite the mtime.
	err := r.ask(o, &wire.Request{Op: wire.OpGetattr, Ino: in.Ino, Mask: inode.StatMask}, nil)
	f.deleted = f.deleted || (errors.Is(err, syscall.ESTALE) || err == nil && in.Attr.Nlink == 0) && !in.Used()
	for try := 0; err == nil && try < tries; try++ {
		open := &wire.Request{Op: wire.OpOpen, Flags: wire.ReqReclaim, Ino: in.Ino, Want: capstate.WantWrite,
			Attr: wire.SetAttr{Size: f.attr.Size}}
		err = r.ask(o, open, func() {
			if in.Cap.Issued().Has(caps.FileWr|caps.FileBuffer) && !in.Cap.Revoking() && in.TruncSeq == f.truncSeq {
				r.rebuffer(f)
			}
		})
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
