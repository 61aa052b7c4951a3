package store

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/journal"
)

// A commit syncs the log and the large writes of its records at the same time, so after a power
// failure a record may be there and its data not. Which records need a look:
//
//	── checkpoint ──────── proven ───────── end of what is intact
//	   │ taken as they are │ data is compared with the checksums in the record
//
// Proven is the highest position that any frame calls durable, for the writer moves it only when
// both syncs are over. Behind it lie the runs that were under way, of which nobody was told, and
// perhaps the very last one that somebody was told of, whose data is there. So the first record
// without its data ends the log like a torn one, and takes with it nothing that was acknowledged.
// Before it a block that does not fit its checksum is damage: of that block, not of the log.

// readLog calls fn for every transaction from the last checkpoint on, with an error instead of
// the transaction when it cannot be read, and returns where the log ends.
func (s *Store) readLog(fn func(at journal.Pos, pl *plan, err error) error) (journal.End, error) {
	read := s.wal.read(s.header.Expire.Pos)
	intact, err := journal.Replay(read, s.header, s.o.Limits, func(journal.Record) error { return nil })
	if err != nil && !errors.Is(err, journal.ErrHole) { // the second pass reports a hole, after the records before it
		return intact, err
	}
	proven := max(intact.Durable, s.header.Durable)
	var parts bytes.Buffer
	return journal.Replay(read, s.header, s.o.Limits, func(r journal.Record) error {
		if len(r.Data) == 0 {
			return fmt.Errorf("%w: empty record at %d of %s; %s", ErrCorrupt, r.Pos, walName, giveUp)
		}
		if r.Data[0]&partFirst != 0 {
			parts.Reset()
		}
		parts.Write(r.Data[1:])
		if r.Data[0]&partLast == 0 {
			return nil
		}
		pl, err := decodePlan(append([]byte{}, parts.Bytes()...))
		parts.Reset()
		if err == nil && r.End > proven && pl.version >= txnUnproven && !s.arrived(pl) {
			return journal.ErrEnd
		}
		if err = fn(r.Pos, pl, err); err != nil {
			err = fmt.Errorf("record at %d of %s: %w", r.Pos, walName, err)
		}
		return err
	})
}

// arrived reports whether the block file has the data of all large writes of pl.
func (s *Store) arrived(pl *plan) bool {
	const most = 256
	buf := make([]byte, most*BlockBytes)
	for i := range pl.ops {
		for refs := pl.ops[i].refs; len(refs) > 0; {
			n := 1
			for n < min(len(refs), most) && refs[n].phys == refs[0].phys+uint64(n) {
				n++
			}
			e := extent{refs[0].phys, uint64(n)}
			if !s.alloc.valid(e) {
				return true // who applies it refuses it by name
			}
			s.data.forget(e)
			if _, err := s.data.f.ReadAt(buf[:n*BlockBytes], int64(e.phys)*BlockBytes); err != nil || badIn(buf, refs[:n]) >= 0 {
				return false
			}
			refs = refs[n:]
		}
	}
	return true
}
