// Package output holds messages to clients and other ranks until the journal entries that they
// depend on are durable, and no longer (rules ES, ES3, ES4, N1). It also tells clients which of their
// updates are durable.
package output

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/stamp"
	"github.com/capstan-fs/capstan/wire"
)

// Message is one message to a client.
type Message struct {
	Tid  uint64
	Body wire.Message
}

// Outbox is the output state of one session, which embeds it.
type Outbox struct {
	queue        stamp.Queue[Message]
	unsafe       []unsafeTid // in journal order
	durable      wire.Tid    // the highest tid known to be durable
	safe         wire.Tid    // the highest watermark sent or delayed
	delayed      wire.Tid    // a watermark that waits for the next reply; 0: none
	delayedUntil int64
	lastReply    int64
	async        bool // that reply's client did not wait for it, so the next may be long in coming
}

func (o *Outbox) outbox() *Outbox { return o }

// Queued counts the messages that wait for the journal.
func (o *Outbox) Queued() int { return o.queue.Len() }

// Held yields those messages with their stamps.
func (o *Outbox) Held(yield func(journal.Pos, Message) bool) { o.queue.All(yield) }

// LastReply returns when a reply last left without waiting.
func (o *Outbox) LastReply() int64 { return o.lastReply }

// Session is a type that embeds an Outbox.
type Session interface {
	outbox() *Outbox
	// Accepts reports whether m may still be sent to the session.
	Accepts(m wire.Message) bool
	// Unblocked reports whether the session is open and has no parked request.
	Unblocked() bool
}

// Clients sends messages to sessions, each in its own order.
type Clients[S Session] struct {
	Journal stamp.Journal
	Deliver func(S, Message)
	delayNs int64
	waiting []S // with queued messages
	unsafe  []S // with tids that are not durable
	delayed []S // with a delayed watermark, by deadline
}

// NewClients passes messages to send. A watermark may wait delayNs for a reply to carry it.
func NewClients[S Session](log stamp.Journal, delayNs int64, send func(S, Message)) *Clients[S] {
	return &Clients[S]{Journal: log, Deliver: send, delayNs: delayNs}
}

// Send sends m once the journal is durable up to after and the session's earlier messages have left.
func (c *Clients[S]) Send(s S, after journal.Pos, tid uint64, m wire.Message) {
	switch q := &s.outbox().queue; {
	case !s.Accepts(m):
	case !q.Hold(Message{tid, m}, after, c.Journal.Durable()):
		c.Deliver(s, Message{tid, m})
	case q.Len() == 1:
		c.waiting = append(c.waiting, s)
	}
}

// Waiting reports whether a message waits for the journal.
func (c *Clients[S]) Waiting() bool { return len(c.waiting) > 0 }

// Release sends the messages whose stamps have become durable.
func (c *Clients[S]) Release() {
	c.waiting = slices.DeleteFunc(c.waiting, func(s S) bool {
		q := &s.outbox().queue
		q.Release(c.Journal.Durable(), func(m Message) { c.Deliver(s, m) })
		return q.Len() == 0
	})
}
