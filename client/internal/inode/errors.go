package inode

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// Errors records losses, as Linux's errseq does.
type Errors struct {
	seq       uint64
	last      error
	reported  bool
	locksLost uint64
	dataLost  uint64 // like locksLost
}

// Fail notes that something written is gone for good.
func (in *Inode) Fail(why error) {
	in.Errors.seq++
	in.Errors.last = why
	in.Errors.reported = false
	in.Save()
}

// Seq rises with each loss. Each open file reports a rise once.
func (e *Errors) Seq() uint64 { return e.seq }

// Last is the cause of the latest loss.
func (e *Errors) Last() error { return e.last }

// Report records that a call tells of the latest loss, and reports whether it is the first to do so.
func (e *Errors) Report() (first bool) {
	first = !e.reported
	e.reported = true
	return first
}

// LocksLost is the life of the client that lost the file's locks, or 0.
func (e *Errors) LocksLost() uint64 { return e.locksLost }

// LoseLocks makes the files fail that were opened before that life.
func (e *Errors) LoseLocks(life uint64) { e.locksLost = life }

// LoseData makes changes fail through the files that were opened before that life.
func (e *Errors) LoseData(life uint64) { e.dataLost = life }

func (e *Errors) save(r *mountstate.Inode) {
	errno, _ := e.last.(syscall.Errno)
	r.Errno, r.ErrorReported, r.Errors = uint32(errno), e.reported, e.seq
	r.LocksLost, r.OnlyData = max(e.locksLost, e.dataLost), e.dataLost > 0 && e.locksLost == 0
}

func (e *Errors) restore(r *mountstate.Inode) {
	*e = Errors{seq: r.Errors, last: op.ErrLost, reported: r.ErrorReported, locksLost: r.LocksLost}
	if r.OnlyData {
		e.locksLost, e.dataLost = 0, r.LocksLost
	}
	if r.Errno != 0 {
		e.last = syscall.Errno(r.Errno)
	}
}
