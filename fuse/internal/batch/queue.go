// Package batch serves the open batch files of a mount; see docs/internals/data.md.
//
//	ioctl ── caller.go ──▶ Queue.Submit ──▶ up to 128 workers ──▶ results, in order ──▶ Queue.Read
//
// A worker never waits for memory or for the program. If a result does not fit, the worker puts its item
// back and ends. So a program that stops reading keeps only bytes, which the Budget limits (BR3).
package batch

import (
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/batchio"
)

const (
	maxWorkers = 128
	// queueBytes limits the results of one queue that no read needs yet.
	queueBytes = 16 << 20
	// entryBytes is the memory of a queued item, without its path.
	entryBytes = 128
	// startBytes is reserved for an item before its size is known. That also limits a mount's workers.
	startBytes = 32 << 10
)

// Source reads an item. It calls reserve before it fetches n bytes, and gives up if that reports false.
type Source func(it batchio.Item, reserve func(n int) bool) Result

// Result is that of a Source.
type Result struct {
	batchio.Result
	Release func() // called when Data is not needed any more; may be nil
}

func (r Result) release() {
	if r.Release != nil {
		r.Release()
	}
}

type state uint8

const (
	waiting state = iota
	running
	done
)

type entry struct {
	batchio.Item
	uid    uint32
	source Source

	state  state
	room   int // reserved for its data
	need   int // what it asked for in vain; 0: nothing
	result Result
}

func (e *entry) ownBytes() int { return entryBytes + len(e.Path) }

// pendingRead is a read(2) that waits. The workers fill it, so that it wakes only once.
type pendingRead struct {
	buf    []byte
	filled int
	over   chan struct{}
}

// Queue holds the items and results of one open batch file.
type Queue struct {
	budget *Budget
	closed chan struct{}

	mu       sync.Mutex
	entries  []*entry // in the order of submission
	next     int      // no entry before this one is waiting
	sent     int      // bytes of the first result that have been read, with its header
	room     int      // of all entries
	read     *pendingRead
	workers  int
	starting bool // a worker has been started and has not run yet
}

// NewQueue returns an empty one.
func NewQueue(budget *Budget) *Queue { return &Queue{budget: budget, closed: make(chan struct{})} }

// Closed is closed by Close, so that sources can give up.
func (q *Queue) Closed() <-chan struct{} { return q.closed }

// Submit queues all of the items, or none with ENOBUFS.
func (q *Queue) Submit(uid uint32, items []batchio.Item, source Source) error {
	entries, bytes := make([]entry, len(items)), 0
	for i, it := range items {
		entries[i] = entry{Item: it, uid: uid, source: source}
		bytes += entries[i].ownBytes()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(items) == 0 {
		return nil
	}
	if len(q.entries)+len(items) > batchio.MaxQueued || !q.budget.take(uid, bytes, userBytes) {
		return syscall.ENOBUFS
	}
	for i := range entries {
		q.entries = append(q.entries, &entries[i])
	}
	q.startWorker()
	return nil
}

// Read returns when buf is full, or has the last result. wait waits for its argument to be closed,
// unless it gives up with an error.
func (q *Queue) Read(buf []byte, wait func(<-chan struct{}) error) (int, error) {
	r := &pendingRead{buf: buf, over: make(chan struct{})}
	q.mu.Lock()
	if q.read != nil {
		q.mu.Unlock()
		return 0, syscall.EBUSY
	}
	q.read = r
	q.deliver()
	q.startWorker()
	q.mu.Unlock()

	err := wait(r.over)

	q.mu.Lock()
	defer q.mu.Unlock()
	if q.read == r {
		q.read = nil
	}
	if r.filled > 0 {
		return r.filled, nil
	}
	return 0, err
}

// Close frees the queue. Running items free their own memory when they end. No call may follow.
func (q *Queue) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	close(q.closed)
	for _, e := range q.entries {
		if e.state != running {
			q.free(e)
		}
	}
	q.entries, q.next = nil, 0
}

// startWorker starts one more, if there is work. Each starts the next when it runs, so their number
// grows only while they wait or processors are idle.
func (q *Queue) startWorker() {
	if !q.starting && q.workers < maxWorkers && q.firstWaiting() != nil {
		q.starting = true
		q.workers++
		go q.work()
	}
}

func (q *Queue) firstWaiting() *entry {
	for ; q.next < len(q.entries); q.next++ {
		if e := q.entries[q.next]; e.state == waiting {
			return e
		}
	}
	return nil
}

// growStack makes a new goroutine's stack grow once, while it is shallow. Growing it step by step inside
// the client would cost more than a cached item.
//
//go:noinline
func growStack(i int) byte {
	var frame [10 << 10]byte
	return frame[i]
}

func (q *Queue) work() {
	growStack(0)
	var e *entry
	reserve := func(n int) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		if n > e.room && !q.grow(e, n) {
			e.need = n
		}
		return e.need == 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.starting = false
	for e = q.claim(); e != nil; e = q.claim() {
		q.startWorker()
		q.mu.Unlock()
		result := e.source(e.Item, reserve)
		q.mu.Lock()
		q.settle(e, result)
	}
	q.workers--
}

// claim returns the first waiting entry, if there is room for it. A later read of results makes room,
// but none comes before the first. That one is declined instead.
func (q *Queue) claim() *entry {
	for {
		e := q.firstWaiting()
		switch {
		case e == nil:
			return nil
		case q.grow(e, max(e.need, startBytes)):
			e.state, e.need = running, 0
			return e
		case e != q.entries[0]:
			return nil
		}
		e.state, e.result = done, Result{Result: batchio.Result{Errno: batchio.Declined}}
		q.deliver()
	}
}

// settle follows a run of the entry's source.
func (q *Queue) settle(e *entry, result Result) {
	switch {
	case len(q.entries) == 0: // closed
		result.release()
		q.free(e)
	case e.need > 0:
		result.release()
		q.shrink(e, 0)
		e.state = waiting
		q.next = min(q.next, slices.Index(q.entries, e))
	default:
		q.shrink(e, min(e.room, cap(result.Data)))
		e.state, e.result = done, result
		q.deliver()
	}
}

// deliver moves results into the pending read.
func (q *Queue) deliver() {
	r := q.read
	if r == nil {
		return
	}
	for r.filled < len(r.buf) && len(q.entries) > 0 {
		e := q.entries[0]
		if e.state != done {
			return
		}
		header := e.result.Header()
		n := copy(r.buf[r.filled:], header[min(q.sent, len(header)):])
		n += copy(r.buf[r.filled+n:], e.result.Data[max(q.sent-len(header), 0):])
		r.filled += n
		q.sent += n
		if q.sent == len(header)+len(e.result.Data) {
			q.free(e)
			q.entries, q.next, q.sent = q.entries[1:], max(q.next-1, 0), 0
		}
	}
	close(r.over)
	q.read = nil
}

// grow raises the room of an entry to n bytes, if the limits allow that.
func (q *Queue) grow(e *entry, n int) bool {
	more, limit := n-e.room, userBytes
	if len(q.entries) == 0 || e != q.entries[0] {
		if q.room+more > queueBytes {
			return false
		}
		limit = aheadBytes
	}
	if !q.budget.take(e.uid, more, limit) {
		return false
	}
	e.room = n
	q.room += more
	return true
}

func (q *Queue) shrink(e *entry, n int) {
	q.budget.give(e.uid, e.room-n)
	q.room -= e.room - n
	e.room = n
}

func (q *Queue) free(e *entry) {
	q.budget.give(e.uid, e.room+e.ownBytes())
	q.room -= e.room
	e.result.release()
	e.room, e.result = 0, Result{}
}
