package request

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// heldUpdates are the requests that the throttle holds back. They wait in lanes, so that one look at
// the head of a lane tells whether any of its requests may run.
type heldUpdates struct {
	lanes []*lane // oldest first
	byKey map[laneKey]*lane
}

type laneKey struct {
	session           *sessions.Session
	freesSpace, opens bool
}

type lane struct {
	laneKey
	queue []Ref // by tid, because a full completed set admits only the oldest
	tids  []wire.Tid
}

func (h *heldUpdates) add(q *Request) {
	key := laneKey{q.Session, q.freesSpace(), !q.Op.Mutates()}
	l := h.byKey[key]
	if l == nil {
		l = (&lane{laneKey: key})
		if h.byKey == nil {
			h.byKey = map[laneKey]*lane{}
		}
		h.byKey[key], h.lanes = l, append(h.lanes, l)
	}
	i, _ := slices.BinarySearchFunc(l.tids, q.Tid, cmp.Compare)
	l.queue, l.tids = slices.Insert(l.queue, i, q.Ref()), slices.Insert(l.tids, i, q.Tid)
}

// head returns the first request that is still held, or nil.
func (l *lane) head() *Request {
	for len(l.queue) > 0 && !l.queue[0].throttled() {
		l.pop()
	}
	if len(l.queue) == 0 {
		return nil
	}
	return l.queue[0].Request
}

func (l *lane) pop() { l.queue, l.tids = l.queue[1:], l.tids[1:] }

// setReason updates what the requests say they wait for.
func (l *lane) setReason(reason string) {
	if l.head().Reason == reason {
		return
	}
	for _, q := range l.queue {
		if q.throttled() {
			q.Reason = reason
		}
	}
}

// prune drops the empty lanes.
func (h *heldUpdates) prune() {
	h.lanes = slices.DeleteFunc(h.lanes, func(l *lane) bool {
		empty := l.head() == nil
		if empty {
			delete(h.byKey, l.laneKey)
		}
		return empty
	})
}

func (h *heldUpdates) all(yield func(*Request) bool) {
	for _, l := range h.lanes {
		for _, q := range l.queue {
			if q.throttled() && !yield(q.Request) {
				return
			}
		}
	}
}
