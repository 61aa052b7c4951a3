// Package stamp orders a rank's effects after its journal (rule ES). An effect's stamp is the journal
// position that must be durable before the effect may leave the rank.
package stamp

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
)

// Journal tells how far a rank's journal is durable.
type Journal interface{ Durable() journal.Pos }

// Object is the stamp of a cached object (ES1). Client 0 is the rank itself.
type Object struct {
	pos     journal.Pos // of the last update
	author  uint64      // the client that asked for it
	foreign journal.Pos // what the author must still wait for
}

// Pos returns the position of the last update.
func (o *Object) Pos() journal.Pos { return o.pos }

// For returns the stamp of a message that shows the object to a client.
func (o *Object) For(client uint64) journal.Pos {
	if o.author == client && client != 0 {
		return o.foreign
	}
	return o.pos
}

// Update records a client's update at pos. reply is the stamp of its early reply: the author's later
// changes to the object can be shown no sooner.
func (o *Object) Update(pos journal.Pos, client uint64, reply journal.Pos) {
	o.pos, o.author, o.foreign = pos, client, max(o.foreign, o.For(client), reply)
	if client == 0 {
		o.foreign = pos
	}
}

// Queue is a FIFO. An item leaves when its stamp and those of all earlier items are durable (ES4).
type Queue[T any] struct {
	items []item[T]
	head  int // the first item that waits
}

type item[T any] struct {
	stamp journal.Pos
	value T
}

// Len counts the items that wait.
func (q *Queue[T]) Len() int { return len(q.items) - q.head }

// Hold queues v, unless it may leave at once. It reports whether it did.
func (q *Queue[T]) Hold(v T, stamp, durable journal.Pos) bool {
	if q.Len() == 0 && stamp <= durable {
		return false
	}
	q.items = append(q.items, item[T]{stamp, v})
	return true
}

// Release passes the items that may leave to send.
func (q *Queue[T]) Release(durable journal.Pos, send func(T)) {
	for ; q.Len() > 0 && q.items[q.head].stamp <= durable; q.head++ {
		send(q.items[q.head].value)
		q.items[q.head] = item[T]{}
	}
	if q.head > q.Len() {
		q.items, q.head = slices.Delete(q.items, 0, q.head), 0
	}
}

// All yields the items that wait, with their stamps.
func (q *Queue[T]) All(yield func(journal.Pos, T) bool) {
	for _, it := range q.items[q.head:] {
		if !yield(it.stamp, it.value) {
			return
		}
	}
}
