package server

import (
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// retryingWriter repeats a rank's object writes until the OSDs have room, so the core never sees
// ENOSPC. Later writes to the same object may have succeeded meanwhile. They are repeated as well, in
// order, so that the newest one wins; every write of a rank is idempotent.
type retryingWriter struct {
	// submit calls done from inside itself only with an error.
	submit func(wire.ObjectID, []wire.ObjOp, objecter.Options, func(objecter.Result, error))
	pause  func(obj wire.ObjectID, resume func()) // calls resume later
	lost   func(error)

	mu     sync.Mutex
	queues map[wire.ObjectID]*writeQueue // limited by the operations that the core has under way
}

// writeQueue holds the writes of one object from the oldest that is not finished.
type writeQueue struct {
	writes   []*objectWrite
	inFlight int
	refused  bool
}

type objectWrite struct {
	ops    []wire.ObjOp
	opt    objecter.Options
	done   func(objecter.Result)
	result *objecter.Result // nil: unanswered or refused
}

func mutates(ops []wire.ObjOp) bool {
	return slices.ContainsFunc(ops, func(op wire.ObjOp) bool { return op.Kind.Mutates() })
}

func (r *retryingWriter) write(obj wire.ObjectID, w *objectWrite) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queues == nil {
		r.queues = map[wire.ObjectID]*writeQueue{}
	}
	q := r.queues[obj]
	if q == nil {
		q = &writeQueue{}
		r.queues[obj] = q
	}
	q.writes = append(q.writes, w)
	if !q.refused {
		r.send(obj, q, w)
	}
}

func (r *retryingWriter) send(obj wire.ObjectID, q *writeQueue, w *objectWrite) {
	w.result = nil
	q.inFlight++
	r.submit(obj, w.ops, w.opt, func(res objecter.Result, err error) {
		if err != nil {
			r.lost(err)
			return
		}
		for _, finished := range r.answered(obj, q, w, res) {
			finished.done(*finished.result)
		}
	})
}

// answered records the answer to w and returns the writes that will not be repeated.
func (r *retryingWriter) answered(obj wire.ObjectID, q *writeQueue, w *objectWrite, res objecter.Result) (finished []*objectWrite) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.inFlight--
	if res.Errno == uint32(syscall.ENOSPC) {
		q.refused = true
	} else {
		w.result = &res
	}
	for len(q.writes) > 0 && q.writes[0].result != nil {
		finished, q.writes = append(finished, q.writes[0]), q.writes[1:]
	}
	if len(q.writes) == 0 {
		delete(r.queues, obj)
	} else if q.inFlight == 0 {
		r.pause(obj, func() { r.resend(obj, q) })
	}
	return finished
}

func (r *retryingWriter) resend(obj wire.ObjectID, q *writeQueue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.refused = false
	for _, w := range q.writes {
		r.send(obj, q, w)
	}
}
