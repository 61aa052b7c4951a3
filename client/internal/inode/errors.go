package inode

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// Errors counts the losses of a cached inode for its open handles, as Linux's errseq does. The ledger of losses
// has their records, and answers for handles that are opened later.
type Errors struct {
	seq       uint64
	last      error
	locksLost uint64
	dataLost  uint64 // like locksLost
}

// Fail makes the open handles report a loss that the ledger has.
func (in *Inode) Fail(why error) {
	in.Errors.seq++
	in.Errors.last = why
	in.Save()
}

// Lose records that changes of the inode are gone for good. It fills in what the inode knows.
func (in *Inode) Lose(x loss.Entry) loss.Number {
	x.Ino = in.Ino
	x.Path = cmp.Or(x.Path, in.Path())
	x.Owner = in.Attr.UID
	x.FailsFsync[0] = in.Ino
	x.FailsSyncs = true
	n := in.table.Env.Losses.Add(x)
	in.Fail(x.Cause)
	if t := in.table; in.Use.Opens().Read > 0 && !t.JustLost.Has(in) {
		t.JustLost.Add(in)
		t.AfterLoss()
	}
	return n
}

// LoseWrites is Lose for x.Bytes that will never reach the OSDs.
func (in *Inode) LoseWrites(x loss.Entry) loss.Number {
	x.What = loss.Data
	number := in.Lose(x)
	in.Blocks.Forget()
	in.table.Env.Log.Error().Err(x.Cause).Stringer("ino", in.Ino).Str("file", in.Path()).Uint64("bytes", x.Bytes).
		Msg("buffered writes are lost: fsync and close say so")
	return number
}

// Unreported returns the cause if the inode has suffered a loss that no fsync has reported.
func (in *Inode) Unreported() error { return in.table.Env.Losses.Unreported(in.Ino, in.Attr.Btime) }

// displaced returns the loss of a change that was to give the inode's name to another file. A program that uses the
// library syncs the handle of its own file.
func (in *Inode) displaced(o *op.Op, readOnly bool) error {
	losses := &in.table.Env.Losses
	if !losses.Any() || !o.Thread || in.Parent() == nil {
		return nil
	}
	f := loss.Namesake{Ino: in.Ino, Dir: in.Parent().Ino, Name: in.Location().Name, Born: in.Attr.Btime, IsDir: in.IsDir(), ReadOnly: readOnly}
	return losses.Displaced(f, o.Intent().By)
}

// Guarded reports whether the file lacks buffered writes of which no fsync has told. The kernel then gets no timeout
// for its size, and new handles bypass its pages. A program that uses the library sees the errors of all its calls,
// and needs no such guard.
func (in *Inode) Guarded() bool {
	env := in.table.Env
	return env.State != nil && env.Losses.Guarded(in.Ino)
}

// HasLostLocks reports whether some holder of a lock that a return has cost has yet to close the file. The kernel then
// gets no timeout for the file's attributes, so that the mount sees each read of its cached pages, and new handles
// bypass those pages.
func (in *Inode) HasLostLocks() bool { return in.Errors.locksLost != 0 && in.Holders.AnyLost() }

// Seq rises with each loss. Each open file reports a rise once.
func (e *Errors) Seq() uint64 { return e.seq }

// Last is the cause of the latest loss.
func (e *Errors) Last() error { return e.last }

// LocksLost is the life of the client that lost the file's locks, or 0.
func (e *Errors) LocksLost() uint64 { return e.locksLost }

// LoseLocks makes the files fail that were opened before that life, except those of the bystanders. Their records
// then say that they were opened in it, so none is spared that an earlier loss has ended.
func (e *Errors) LoseLocks(life uint64, bystanders []*mountstate.File) {
	for _, f := range bystanders {
		if f.Life >= e.locksLost && (!f.Write || f.Life >= e.dataLost) {
			f.Life = life
		}
	}
	e.locksLost = life
}

// LoseData makes changes fail through the files that were opened before that life.
func (e *Errors) LoseData(life uint64) { e.dataLost = life }

func (e *Errors) save(r *mountstate.Inode) {
	errno, _ := e.last.(syscall.Errno)
	r.Errno, r.ErrorReported, r.Errors = uint32(errno), true, e.seq
	r.LocksLost, r.OnlyData = max(e.locksLost, e.dataLost), e.dataLost > 0 && e.locksLost == 0
}

func (e *Errors) restore(r *mountstate.Inode) {
	*e = Errors{seq: r.Errors, last: op.ErrLost, locksLost: r.LocksLost}
	if r.OnlyData {
		e.locksLost, e.dataLost = 0, r.LocksLost
	}
	if r.Errno != 0 {
		e.last = syscall.Errno(r.Errno)
	}
}
