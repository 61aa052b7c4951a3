// Package trace records lock transitions, cap messages and waits while `capstan trace` reads them.
package trace

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// MaxEvents limits the unread events. Later ones are dropped and counted.
const MaxEvents = 65536

// Version tells a checker which events it can rely on. Ranks of version 0 omit roles, and the kinds
// set, reply, seize and drop.
const Version = 1

// Event is one line of `capstan trace`. Fields that do not apply to its kind are left out.
type Event struct {
	Seq   uint64 `json:"seq"`
	Us    int64  `json:"us"`   // µs on the rank's clock; only differences mean anything
	Kind  string `json:"kind"` // see docs/reference/interfaces.md
	Ino   string `json:"ino"`
	Name  string `json:"name,omitempty"` // dentry locks, parked requests
	Lock  string `json:"lock,omitempty"`
	Role  string `json:"role,omitempty"` // of a lock that ranks share: auth or replica
	From  string `json:"from,omitempty"`
	To    string `json:"to,omitempty"`
	For   string `json:"client,omitempty"`
	Host  string `json:"host,omitempty"`
	Caps  string `json:"caps,omitempty"`   // pending after a message to a client; retained by one from it
	Want  string `json:"wanted,omitempty"` // update
	Dirty string `json:"dirty,omitempty"`  // update
	Bits  uint32 `json:"cap_seq,omitempty"`
	What  string `json:"what,omitempty"` // park: the request and why
}

// Client is the session that an event concerns.
type Client interface {
	Name() string
	Mount() string
}

// Tracer buffers events. The zero value is off, and then its methods cost one comparison.
type Tracer struct {
	env          *env.Env // nil: off
	only         wire.Ino
	events       []Event
	seq, dropped uint64
}

// Start begins a new trace of one inode and its dentries, or of all if only is 0.
func (t *Tracer) Start(e *env.Env, only wire.Ino) { *t = Tracer{env: e, only: only} }

// Stop ends it.
func (t *Tracer) Stop() { *t = Tracer{} }

// On reports whether events are recorded.
func (t *Tracer) On() bool { return t.env != nil }

// Read removes up to n events. It also returns how many were dropped since Start.
func (t *Tracer) Read(n int) (events []Event, dropped uint64) {
	events = slices.Clone(t.events[:min(n, len(t.events))])
	t.events = slices.Delete(t.events, 0, len(events))
	return events, t.dropped
}

// Add records an event. c may be nil.
func (t *Tracer) Add(ino wire.Ino, c Client, ev Event) {
	if !t.On() || t.only != 0 && ino != t.only {
		return
	}
	ev.Seq, ev.Us, ev.Ino = t.seq, t.env.Now/1000, ino.String()
	if c != nil {
		ev.For, ev.Host = c.Name(), c.Mount()
	}
	t.seq++
	if len(t.events) < MaxEvents {
		t.events = append(t.events, ev)
	} else {
		t.dropped++
	}
}

// Lock records a lock transition or, if from is empty, a state that was set.
func (t *Tracer) Lock(l *locker.Lock, from, to string) {
	k := l.Object().Key()
	ev := Event{Kind: "lock", Name: k.Name, Lock: l.Type().String(), From: from, To: to}
	if from == "" {
		ev.Kind = "set"
	}
	if l.Object().Traits()&locker.Replica != 0 {
		ev.Role = "replica"
	} else if k.Shared {
		ev.Role = "auth"
	}
	t.Add(k.Ino, nil, ev)
}

// Regroup records that a fragment has left one directory number for another. Its dentries keep their
// locks, which later events name by the new number.
func (t *Tracer) Regroup(to, from wire.Ino) {
	t.Add(to, nil, Event{Kind: "regroup"})
	t.Add(from, nil, Event{Kind: "regroup"})
}

var capKinds = map[wire.CapOp]string{
	wire.CapGrantOp: "grant", wire.CapRevoke: "revoke", wire.CapTrunc: "trunc", wire.CapRange: "range",
}

// Cap records a cap message to a client.
func (t *Tracer) Cap(c Client, rec *caps.Record, op wire.CapOp, again bool) {
	if !t.On() {
		return
	}
	ev := Event{Kind: capKinds[op], Caps: rec.Pending.String(), Bits: rec.Seq}
	if again {
		ev.Kind += "-again"
	}
	t.Add(wire.Ino(rec.Ino), c, ev)
}

// Reply records the cap that a reply carries.
func (t *Tracer) Reply(c Client, rec *caps.Record) {
	if t.On() {
		t.Add(wire.Ino(rec.Ino), c, Event{Kind: "reply", Caps: rec.Pending.String(), Bits: rec.Seq})
	}
}

// Seize records what is left of a cap after the rank took bits without an answer.
func (t *Tracer) Seize(c Client, rec *caps.Record) {
	if t.On() {
		t.Add(wire.Ino(rec.Ino), c, Event{Kind: "seize", Caps: rec.Issued.String()})
	}
}

// Update records a cap message from a client.
func (t *Tracer) Update(c Client, m *wire.CapUpdate) {
	if !t.On() {
		return
	}
	ev := Event{Kind: "update", Caps: m.Retained.String(), Want: m.Wanted.String(), Bits: m.Seq}
	if m.Dirty != 0 {
		ev.Dirty = m.Dirty.String()
	}
	t.Add(m.Ino, c, ev)
}
