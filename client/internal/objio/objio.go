// Package objio sends a client's operations to the objects that hold file data. A hole in a file is
// an object that is absent or ends early.
package objio

import (
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// ErrObject wraps the failure of an operation that got no reply.
var ErrObject = errors.New("client: the object store failed")

// Done gets the outcome of an object operation. err is set only if there was no reply.
type Done func(errno uint32, res []wire.ObjResult, err error)

// Objects is the object store as one client instance sees it.
type Objects interface {
	Submit(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done Done)
	// Waiting names a PG that an operation on one of these objects waits for.
	Waiting(about func(wire.ObjectID) bool) (wire.PGID, bool)
	Close()
}

// Granter is an Objects that reserves space; see objecter.Objecter. Its replies use pooled buffers.
type Granter interface {
	Objects
	Space(obj wire.ObjectID, n, want uint64) (objecter.SpaceState, <-chan struct{})
	Charge(c *objecter.Claim, obj wire.ObjectID, n uint64)
	Release(c *objecter.Claim)
	SubmitGranted(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done Done)
}

// unmetered grants everything, for an Objects without reservations.
type unmetered struct{ Objects }

func (unmetered) Space(wire.ObjectID, uint64, uint64) (objecter.SpaceState, <-chan struct{}) {
	return objecter.SpaceGranted, nil
}
func (unmetered) Charge(*objecter.Claim, wire.ObjectID, uint64) {}
func (unmetered) Release(*objecter.Claim)                       {}
func (u unmetered) SubmitGranted(obj wire.ObjectID, ops []wire.ObjOp, barrier wire.Epoch, done Done) {
	u.Submit(obj, ops, barrier, done)
}

// Store is the objects of the client's present instance. Only an exclusive operation replaces them.
type Store struct {
	Granter
	Metered bool              // the objects are a Granter themselves
	Barrier func() wire.Epoch // the OSD map that an operation needs at least
}

// Use replaces the objects.
func (s *Store) Use(objects Objects) {
	if s.Granter, s.Metered = objects.(Granter); !s.Metered {
		s.Granter = unmetered{objects}
	}
}

// Request is a vector of operations on one object.
type Request struct {
	Object wire.ObjectID
	Ops    []wire.ObjOp
}

// Call sends requests for a file's objects and waits for the results. If it returns before the batch
// has ended, the OSDs may still carry them out.
func (s *Store) Call(o *op.Op, ino wire.Ino, requests []Request) (*Batch, error) {
	objects, barrier := s.Granter, s.Barrier()
	return Await(o, ino, len(requests), func(b *Batch, i int) {
		objects.Submit(requests[i].Object, requests[i].Ops, barrier, b.Slot(i, requests[i].Object))
	})
}

// Await is Call for n operations that start begins, without locks.
func Await(o *op.Op, ino wire.Ino, n int, start func(b *Batch, i int)) (b *Batch, err error) {
	b = NewBatch(n)
	b.Results = make([][]wire.ObjResult, n)
	o.Blocked(op.ForObjects.On(ino), func() {
		for i := range n {
			start(b, i)
		}
		err = b.Sleep(o)
	})
	return b, err
}

// Slot takes the outcome of operation i of Await.
func (b *Batch) Slot(i int, obj wire.ObjectID) Done {
	return func(errno uint32, res []wire.ObjResult, err error) {
		if errno == uint32(syscall.ENOENT) {
			errno, res = 0, nil
		}
		b.Results[i] = res
		b.End(Err(obj, errno, err))
	}
}

// Err is the error of an operation's outcome, if any.
func Err(obj wire.ObjectID, errno uint32, err error) error {
	switch {
	case err != nil:
		return fmt.Errorf("%w: %v: %w", ErrObject, obj, err)
	case errno != 0:
		return syscall.Errno(errno)
	}
	return nil
}

// Batch collects the outcomes of several operations.
type Batch struct {
	Done    chan struct{}      // closed when all have ended
	Results [][]wire.ObjResult // of Call; nil for an absent object
	left    atomic.Int32
	failed  atomic.Bool
	err     error
}

// NewBatch returns a batch of n operations.
func NewBatch(n int) *Batch {
	b := &Batch{Done: make(chan struct{})}
	b.left.Store(int32(n))
	if n == 0 {
		close(b.Done)
	}
	return b
}

// End records the outcome of one operation.
func (b *Batch) End(err error) {
	if err != nil && !b.failed.Swap(true) {
		b.err = err
	}
	if b.left.Add(-1) == 0 {
		close(b.Done)
	}
}

// Sleep waits for the batch within op.Op.Blocked, and returns the first error.
func (b *Batch) Sleep(o *op.Op) error {
	if err := o.Sleep(b.Done); err != nil {
		return err
	}
	return b.err
}

// Failed reports whether an operation has.
func (b *Batch) Failed() bool { return b.failed.Load() }

// Span is the part of a file's range that lies in one object.
type Span struct {
	extent.Range        // in the object
	Index        uint64 // of the object
	At           uint64 // offset in the file's range
}

// Spans cuts a range of a file along its objects.
func Spans(layout wire.Layout, r extent.Range) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		for off := r.Off; off < r.End; {
			index, at, n := layout.Locate(off)
			if n = min(n, r.End-off); !yield(Span{extent.Between(at, at+n), index, off - r.Off}) {
				return
			}
			off += n
		}
	}
}

// Of returns the span's part of the data of the file's range.
func (s Span) Of(data []byte) []byte { return data[s.At : s.At+s.Len()] }

// Write is the operation that writes data at off.
func Write(off uint64, data []byte) wire.ObjOp {
	return wire.ObjOp{Kind: wire.ObjWrite, Off: off, Len: uint64(len(data)), DataLen: uint32(len(data)), Data: data}
}

// On is a vector of one operation on a range.
func On(kind wire.ObjOpKind, r extent.Range) []wire.ObjOp {
	return []wire.ObjOp{{Kind: kind, Off: r.Off, Len: r.Len()}}
}
