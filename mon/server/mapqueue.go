package server

import (
	"container/list"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/base/must"
)

const (
	// mapPlaces is the number of transfers that share the leader's link.
	mapPlaces = 16
	// oldPeerPlaces is what a transfer to a peer before level 7 takes of them. Such a peer hangs up
	// unless its whole frame arrives within 3 s, so its transfer needs a larger share of the link.
	oldPeerPlaces = 4

	// A transfer has ended when at most transferTail bytes are left. Replies keep adding a few.
	transferTail = 8 << 10

	// A waiting peer that has not asked for so long is passed over. Live peers ask every second.
	waiterSilence = int64(2500 * time.Millisecond)
	// A transfer without progress loses its places after stallLimit, and its connection after
	// abandonLimit.
	stallLimit   = int64(3 * time.Second)
	abandonLimit = int64(30 * time.Second)
)

// mapQueue decides whose turn it is to be sent large maps. It reads no clock and touches no
// connection. The zero value is empty. See "Sending maps" in docs/internals/replication.md.
type mapQueue struct {
	daemons, others mapLine
	transfers       []*turn // with and without places
}

// mapLine is the part of the queue for one class of peers.
type mapLine struct {
	waiting list.List // of *turn, the earliest first
	taken   int       // places
}

// turn is the standing of one connection in the queue.
type turn struct {
	conn   ConnID
	daemon bool
	places int   // that its transfer takes
	asked  int64 // when the peer last asked for maps

	waiting *list.Element // nil: it does not wait
	sending *transfer     // nil: nothing large is on its way
}

// transfer is one large message on its way.
type transfer struct {
	placed bool  // it still holds its places
	left   int   // bytes that were undelivered at the last look
	moved  int64 // when that number last fell
}

// busy reports whether the connection waits for a transfer or has one.
func (t *turn) busy() bool { return t.waiting != nil || t.sending != nil }

func (q *mapQueue) line(t *turn) *mapLine {
	if t.daemon {
		return &q.daemons
	}
	return &q.others
}

// fits reports whether there are places for t. Daemons do not count the places of the others, so
// that slow mounts cannot delay them.
func (q *mapQueue) fits(t *turn) bool {
	if t.daemon {
		return q.daemons.taken+t.places <= mapPlaces
	}
	return q.daemons.waiting.Len() == 0 && q.daemons.taken+q.others.taken+t.places <= mapPlaces
}

// request reports whether a transfer to t may begin now. If not, t waits until next returns it.
func (q *mapQueue) request(t *turn) bool {
	must.Holdf(!t.busy(), "connection %d asks for a second turn", t.conn)
	line := q.line(t)
	if line.waiting.Len() == 0 && q.fits(t) {
		return true
	}
	t.waiting = line.waiting.PushBack(t)
	return false
}

// next ends the wait of the peer whose transfer may begin now, or returns nil. Silent peers leave
// the queue, since each node of a dead rack would otherwise hold a place until stallLimit.
func (q *mapQueue) next(now int64) *turn {
	for _, line := range []*mapLine{&q.daemons, &q.others} {
		for line.waiting.Len() > 0 {
			t := line.waiting.Front().Value.(*turn)
			if !q.fits(t) {
				return nil
			}
			q.leave(t)
			if now-t.asked < waiterSilence {
				return t
			}
		}
	}
	return nil
}

// begin records a transfer that request or next has allowed.
func (q *mapQueue) begin(t *turn, now int64, bytes int) {
	must.Holdf(!t.busy() && q.fits(t), "connection %d is sent maps out of turn", t.conn)
	t.sending = &transfer{placed: true, left: bytes, moved: now}
	q.line(t).taken += t.places
	q.transfers = append(q.transfers, t)
}

// review looks at the progress of all transfers. It removes and returns those that have ended, and
// those whose connections must be closed.
func (q *mapQueue) review(now int64, undelivered func(ConnID) int) (ended, abandoned []*turn) {
	for _, t := range q.transfers {
		left := undelivered(t.conn)
		if left < t.sending.left {
			t.sending.moved = now
		}
		t.sending.left = left
		switch still := now - t.sending.moved; {
		case left <= transferTail:
			ended = append(ended, t)
		case still >= abandonLimit:
			abandoned = append(abandoned, t)
		case still >= stallLimit:
			q.vacate(t)
		}
	}
	for _, t := range slices.Concat(ended, abandoned) {
		q.leave(t)
	}
	return ended, abandoned
}

func (q *mapQueue) vacate(t *turn) {
	if t.sending.placed {
		t.sending.placed = false
		q.line(t).taken -= t.places
	}
}

// leave ends the wait or the transfer of t, if it has any.
func (q *mapQueue) leave(t *turn) {
	if t.waiting != nil {
		q.line(t).waiting.Remove(t.waiting)
		t.waiting = nil
	}
	if t.sending != nil {
		q.vacate(t)
		q.transfers = slices.DeleteFunc(q.transfers, func(other *turn) bool { return other == t })
		t.sending = nil
	}
}

// idle reports whether nobody waits and nothing is on its way.
func (q *mapQueue) idle() bool {
	return len(q.transfers)+q.daemons.waiting.Len()+q.others.waiting.Len() == 0
}
