// Package timer is the one queue of a rank's deadlines. A timer has no callback. It guarantees a
// step at its deadline, in which its owner finds it due. So background work runs in the same order
// whatever event caused the step.
package timer

import "container/heap"

// Timer is a deadline, in monotonic nanoseconds. Its owner embeds it and must not copy it while it
// is set. The zero value has no deadline.
type Timer struct {
	at   int64
	slot int // index in the heap + 1; 0: not queued
}

// At returns the deadline, or 0.
func (t *Timer) At() int64 { return t.at }

// Due reports whether the deadline has passed. It stays true until the timer is set or stopped.
func (t *Timer) Due(now int64) bool { return t.at != 0 && t.at <= now }

// Queue holds the timers that have not caused a tick yet, each at most once.
type Queue struct{ timers byDeadline }

// Set asks for a tick at the given time, which may have passed. 0 stops the timer.
func (q *Queue) Set(t *Timer, at int64) {
	moved := t.at != at
	t.at = at
	switch {
	case t.slot == 0 && at != 0:
		heap.Push(&q.timers, t)
	case t.slot != 0 && at == 0:
		heap.Remove(&q.timers, t.slot-1)
	case t.slot != 0 && moved:
		heap.Fix(&q.timers, t.slot-1)
	}
}

// Advance is Set, unless t has an earlier deadline.
func (q *Queue) Advance(t *Timer, at int64) {
	if t.at != 0 {
		at = min(at, t.at)
	}
	q.Set(t, at)
}

// Stop clears the deadline of t.
func (q *Queue) Stop(t *Timer) { q.Set(t, 0) }

// Next returns when the next tick is needed, or 0.
func (q *Queue) Next() int64 {
	if len(q.timers) == 0 {
		return 0
	}
	return q.timers[0].at
}

// Tick dequeues the timers that are due, so an owner that cannot act yet causes no busy loop.
func (q *Queue) Tick(now int64) {
	for len(q.timers) > 0 && q.timers[0].at <= now {
		heap.Pop(&q.timers)
	}
}

// byDeadline implements heap.Interface.
type byDeadline []*Timer

func (h byDeadline) Len() int           { return len(h) }
func (h byDeadline) Less(i, j int) bool { return h[i].at < h[j].at }

func (h byDeadline) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].slot, h[j].slot = i+1, j+1
}

func (h *byDeadline) Push(x any) {
	t := x.(*Timer)
	*h = append(*h, t)
	t.slot = len(*h)
}

func (h *byDeadline) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last], t.slot = nil, 0
	*h = (*h)[:last]
	return t
}

// Earliest returns the earlier of two deadlines; 0 is none.
func Earliest(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
