package scrub

import (
	"encoding/binary"

	"github.com/capstan-fs/capstan/wire"
)

// RecordKey names the PG's stored value that holds its Record.
const RecordKey = "scrub"

const (
	// saveEveryNs is the most work that an interrupted deep scrub repeats.
	saveEveryNs = 30e9
	// A scrub is overdue after this many periods.
	overduePeriods = 1.75
)

// record is the history of a PG's deep scrubs. Every member stores it, so that it survives a
// change of primary.
type record struct {
	scrubbed bool   // one has finished
	at       int64  // when it did, or else when the record was created, in Unix nanoseconds
	running  bool   // another has begun
	cursor   string // and has compared the names up to here
	unread   bool   // a member has been filled by copy since the last one began
}

// The encoding is a version byte, a byte of flags, at in 8 bytes and the cursor.
const (
	recordVersion = 1
	flagScrubbed  = 1
	flagRunning   = 2
	flagUnread    = 4
	headerBytes   = 10
)

func (r record) encode() []byte {
	b := []byte{recordVersion, 0}
	if r.scrubbed {
		b[1] |= flagScrubbed
	}
	if r.running {
		b[1] |= flagRunning
	}
	if r.unread {
		b[1] |= flagUnread
	}
	return append(binary.BigEndian.AppendUint64(b, uint64(r.at)), r.cursor...)
}

// decodeRecord returns false for an unknown encoding. The PG then counts as never scrubbed.
func decodeRecord(b []byte) (record, bool) {
	if len(b) < headerBytes || b[0] != recordVersion {
		return record{}, false
	}
	return record{scrubbed: b[1]&flagScrubbed != 0, running: b[1]&flagRunning != 0,
		unread: b[1]&flagUnread != 0, at: int64(binary.BigEndian.Uint64(b[2:])), cursor: string(b[headerBytes:])}, true
}

// Load takes the PG's stored values.
func (s *Scrubber) Load(kvs []wire.KV) {
	for _, kv := range kvs {
		if kv.Key == RecordKey {
			s.record, _ = decodeRecord(kv.Val)
		}
	}
}

// Inherit takes the record of the PG that this one was split from.
func (s *Scrubber) Inherit(parent *Scrubber) { s.record = parent.record }

// Forget is called when the PG is removed from the store.
func (s *Scrubber) Forget() { s.record = record{} }

// store changes the local record.
func (s *Scrubber) store(r record) {
	if r != s.record {
		s.record = r
		s.Log.SubmitMeta(wire.KV{Key: RecordKey, Val: r.encode()})
	}
}

// save changes the record on all peers. It travels in a request for an empty range. If that is
// lost and the member becomes the primary, it scrubs early.
func (s *Scrubber) save(r record) {
	s.store(r)
	s.savedAt, s.shared = s.env.Now, true
	for _, q := range s.Set.Peers {
		s.env.Out.Send(q.ID, &wire.ScrubReq{PG: s.Set.PG, Interval: s.Set.Interval, Record: string(r.encode())})
	}
}

// saveCursor records how far the running deep scrub has come.
func (s *Scrubber) saveCursor(cursor string) {
	r := s.dated()
	r.running, r.cursor = true, cursor
	s.save(r)
}

// dated is the record with a date that is not in the future, whatever the clock said earlier.
func (s *Scrubber) dated() record {
	r := s.record
	if r.at == 0 || r.at > s.env.Unix {
		r.at = s.env.Unix
	}
	return r
}

// DueAt is when the next deep scrub should begin on this active primary, in Unix nanoseconds. An
// interrupted one is due at once. The first ones are spread over the period, so that the PGs of a
// new pool are not all due together.
func (s *Scrubber) DueAt(periodNs int64) int64 {
	if r := s.dated(); r != s.record || !s.shared {
		s.save(r)
	}
	switch r := s.record; {
	case r.running && s.failedAt != 0:
		return min(s.failedAt, s.env.Unix) + periodNs/retriesPerPeriod
	case r.running:
		return 0
	case r.scrubbed:
		return r.at + periodNs
	default:
		return r.at + periodNs/64*int64(1+(s.Set.PG.Num*37+s.Set.PG.Pool*11)%64)
	}
}

// LastDeep is when the last deep scrub finished, in Unix nanoseconds, or 0 if none has.
func (s *Scrubber) LastDeep() int64 {
	if !s.record.scrubbed {
		return 0
	}
	return s.record.at
}

// Overdue reports whether a deep scrub should have finished long ago.
func (s *Scrubber) Overdue(periodNs int64) bool {
	return periodNs > 0 && s.record.at != 0 && float64(s.env.Unix-s.record.at) > overduePeriods*float64(periodNs)
}
