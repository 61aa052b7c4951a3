// Package objecter sends object operations to the primary of the object's PG and keeps at it
// until they are answered: over map changes, lost connections and OSDs that come and go. Large
// reads are spread over the PG's members (spread.go), or go to the holders of shards (direct.go).
//
// An operation gets its tid once and keeps it for ever, so the OSDs can recognise a resend
// (invariant I5). Operations on one object leave in submission order, and in tid order when
// they are sent again. Submit never waits; Do waits, for the answer and for room.
//
// Objecter.mu covers tids and routing only. Data is summed before it is taken, messages are encoded
// under their line's lock (outbox.go), and space has a lock for each OSD (space.go). A busy OSD gets
// several lines (lines.go).
package objecter
