package pglog

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// Entry is one element of the log.
type Entry struct {
	*wire.LogEntry
	Rec []byte // LogEntry, encoded

	// Muts is the change itself. The primary keeps it for resends until all replicas have it.
	// After that NoMuts is set, and a replica that lacks the entry gets a copy of the object.
	Muts   []wire.ObjOp
	NoMuts bool

	// The rest is used by the primary only.
	Data    []byte // the buffer that Muts refer to
	SentTo  Recipients
	Waiters []Waiter
	// For slow operation reports: when the operation arrived, when it was logged, and what it
	// waited for in between.
	ArrivedAt, LoggedAt int64
	WaitedFor           string
	ResumedAt           int64 // when it left the backlog, or 0
}

// Waiter is a client's operation that is answered when an entry commits.
type Waiter struct {
	Conn uint64
	Tid  wire.Tid
}

// Decode returns the entry of a record, without its change.
func Decode(rec []byte) (*Entry, error) {
	e := &Entry{LogEntry: new(wire.LogEntry), Rec: rec, NoMuts: true}
	return e, wire.Unmarshal(rec, e.LogEntry)
}

// Changes reports whether the entry changes its object. Failed operations are logged too.
func (e *Entry) Changes() bool { return e.After != e.Prior }

// Change is what an entry that Changes does to its object.
func (e *Entry) Change() object.Change { return object.ChangeOf(e.Object, e.After, e.Muts) }

// DropMuts forgets the change.
func (e *Entry) DropMuts() { e.Muts, e.NoMuts, e.Data = nil, true, nil }

const maxRecipients = 4

// Recipients records who was sent an entry's data. A replica that acknowledges an entry that it
// was sent once has read the only message that refers to the buffer, so the buffer can be reused.
type Recipients struct {
	insts   [maxRecipients]wire.Instance
	ids     [maxRecipients]wire.OSDID
	n       int
	unknown bool // messages may be in flight that no acknowledgement accounts for
}

// Add records one message.
func (r *Recipients) Add(id wire.OSDID, inst wire.Instance) {
	r.Restarted(id)
	if r.n == maxRecipients {
		r.unknown = true
		return
	}
	r.ids[r.n], r.insts[r.n] = id, inst
	r.n++
}

// Restarted says that an OSD's acknowledgements no longer account for what it was sent so far.
func (r *Recipients) Restarted(id wire.OSDID) {
	r.unknown = r.unknown || slices.Contains(r.ids[:r.n], id)
}

// AllRead reports whether every message has been read, given who has acknowledged the entry.
func (r *Recipients) AllRead(acked func(wire.OSDID, wire.Instance) bool) bool {
	for i := range r.n {
		if !acked(r.ids[i], r.insts[i]) {
			return false
		}
	}
	return !r.unknown
}
