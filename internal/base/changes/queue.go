// Package changes carries the changes of watched inodes from a client to those who follow them: through a
// queue within the mount process (queue.go), and through an ioctl to other programs (ioctl.go).
package changes

import (
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/wire"
)

// MaxQueued limits the changes in a queue. Each subscription may add a gap and its end.
const MaxQueued = 1 << 14

// Event is a change, a gap, or the end of a subscription.
type Event struct {
	Watched wire.Ino
	Change  wire.Change
	Local   bool // this client has made the change
	// Gap says that changes may have been missed, and that none will be from now on. Every subscription
	// begins with one.
	Gap bool
	// Errno ends the subscription. ESTALE means that the inode was removed.
	Errno uint32
}

// Removed reports whether the watched inode is gone.
func (e *Event) Removed() bool { return e.Errno == uint32(syscall.ESTALE) }

// Queue never makes its producer wait. It is safe for concurrent use.
type Queue struct {
	mu     sync.Mutex
	events []Event
	gaps   map[wire.Ino]bool // among those
	ready  chan struct{}
}

// NewQueue returns an empty one.
func NewQueue() *Queue { return &Queue{gaps: map[wire.Ino]bool{}, ready: make(chan struct{}, 1)} }

// Ready yields a value when there may be events.
func (q *Queue) Ready() <-chan struct{} { return q.ready }

// Empty reports whether all events have been taken.
func (q *Queue) Empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.events) == 0
}

// Push adds events. A change that finds no room becomes a gap.
func (q *Queue) Push(events ...Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range events {
		if len(q.events) >= MaxQueued && e.Errno == 0 {
			e = Event{Watched: e.Watched, Gap: true}
		}
		if e.Gap && q.gaps[e.Watched] {
			continue // the consumer has yet to look at the inode anyway
		}
		if e.Gap {
			q.gaps[e.Watched] = true
		}
		q.events = append(q.events, e)
	}
	q.signal()
}

func (q *Queue) signal() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// Take removes up to n events, and one more to keep the names of a rename together.
func (q *Queue) Take(n int) []Event {
	q.mu.Lock()
	defer q.mu.Unlock()
	if n = min(n, len(q.events)); n > 0 && IsRename(q.events[n-1:]) {
		n++
	}
	taken := slices.Clone(q.events[:n])
	for _, e := range taken {
		if e.Gap {
			delete(q.gaps, e.Watched)
		}
	}
	if q.events = q.events[n:]; len(q.events) > 0 {
		q.signal()
	} else {
		q.events = nil
	}
	return taken
}

// IsRename reports whether events begin with the old and the new name of one rename.
func IsRename(events []Event) bool {
	if len(events) < 2 {
		return false
	}
	from, to := &events[0].Change, &events[1].Change
	return from.Kinds == wire.ChangeMovedFrom && to.Kinds&wire.ChangeMovedTo != 0 && to.Name != "" &&
		to.Seq == from.Seq+1 && to.Ino == from.Ino
}

// Entry is the present state of a watched inode, which has no Name, or of an entry in it.
type Entry struct {
	Name    string
	Ino     wire.Ino
	Attr    wire.Attr
	Writing bool // some host may have it open for writing

	ChangedHere bool // its last change was made through this client
	MadeHere    bool
}
