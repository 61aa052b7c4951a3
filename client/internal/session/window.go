package session

import (
	"cmp"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// queueTarget is how long a request may wait behind asynchronous ones, beyond the round trip.
	queueTarget = int64(20 * time.Millisecond)
	// sharedFor is how long a session counts as shared after requests of two users.
	sharedFor = int64(10 * time.Minute)

	minWindow   = 4
	firstWindow = 256
)

// asyncWindow keeps one user's asynchronous requests from delaying the other users of a mount. A rank serves
// a session in order, so the window limits the unanswered requests to what the rank does in queueTarget.
// A session with one user is not limited.
type asyncWindow struct {
	user        uint32 // of the last request
	hasUser     bool
	sharedUntil int64

	unanswered []sentAsync // by tid
	size       int         // 0: firstWindow
	fastest    int64       // answer on this link
}

type sentAsync struct {
	tid    wire.Tid
	sentAt int64
	place  int // in unanswered when it was sent, from 1
}

// noteUser takes the user of each request.
func (w *asyncWindow) noteUser(uid uint32, now int64) {
	if w.hasUser && uid != w.user {
		w.sharedUntil = now + sharedFor
	}
	w.user, w.hasUser = uid, true
}

// sent takes an asynchronous request.
func (w *asyncWindow) sent(tid wire.Tid, now int64) {
	if now < w.sharedUntil {
		w.unanswered = append(w.unanswered, sentAsync{tid, now, len(w.unanswered) + 1})
	}
}

func (w *asyncWindow) limit() int { return cmp.Or(w.size, firstWindow) }
func (w *asyncWindow) full() bool { return len(w.unanswered) >= w.limit() }

// answered takes the end of an asynchronous request, which implies that of all before it.
func (w *asyncWindow) answered(tid wire.Tid, now int64) {
	for len(w.unanswered) > 0 && w.unanswered[0].tid <= tid {
		w.adapt(w.unanswered[0].place, max(now-w.unanswered[0].sentAt, 1))
		w.unanswered = w.unanswered[1:]
	}
}

func (w *asyncWindow) adapt(place int, took int64) {
	w.fastest = min(cmp.Or(w.fastest, took), took)
	allowed := w.fastest + queueTarget
	switch {
	case 2*place < w.limit(): // the window was not what mattered
	case took > allowed:
		w.size = max(min(w.limit(), int(int64(place)*allowed/took)), minWindow)
	default:
		w.size = min(w.limit()+1, maxUnsafeAsync)
	}
}

// newLink forgets the speed of the rank's last holder.
func (w *asyncWindow) newLink() { w.size, w.fastest = 0, 0 }
