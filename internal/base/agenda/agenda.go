// Package agenda keeps things until they are due: the events of the simulators, and a rank's inodes whose
// turn comes by time alone. It is a heap by time. Of two things at the same time the one that was added first comes
// first, so a run repeats. container/heap would box each of them, and a run has millions.
package agenda

import "math"

// Never is later than anything.
const Never = math.MaxInt64

// Agenda of things; the zero value is empty.
type Agenda[T any] struct {
	heap  []entry[T]
	added uint64
}

type entry[T any] struct {
	at   int64
	seq  uint64
	what T
}

func (e *entry[T]) before(o *entry[T]) bool { return e.at < o.at || e.at == o.at && e.seq < o.seq }

// Len is how many there are.
func (a *Agenda[T]) Len() int { return len(a.heap) }

// Next is when the first one is due; Never: there is none.
func (a *Agenda[T]) Next() int64 {
	if len(a.heap) == 0 {
		return Never
	}
	return a.heap[0].at
}

// Add keeps what until at.
func (a *Agenda[T]) Add(at int64, what T) {
	a.added++
	e := entry[T]{at, a.added, what}
	a.heap = append(a.heap, e)
	h, i := a.heap, len(a.heap)-1
	for up := (i - 1) / 2; i > 0 && e.before(&h[up]); up = (i - 1) / 2 {
		h[i] = h[up]
		i = up
	}
	h[i] = e
}

// Take removes the first one. There must be one.
func (a *Agenda[T]) Take() (at int64, what T) {
	h := a.heap
	n := len(h) - 1
	first, e := h[0], h[n]
	h[n] = entry[T]{}
	h = h[:n]
	a.heap = h
	if n == 0 {
		return first.at, first.what
	}
	i := 0
	for down := 1; down < n; down = 2*i + 1 {
		if down+1 < n && h[down+1].before(&h[down]) {
			down++
		}
		if e.before(&h[down]) {
			break
		}
		h[i] = h[down]
		i = down
	}
	h[i] = e
	return first.at, first.what
}
