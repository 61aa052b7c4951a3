package store

import "slices"

// Large writes are half as fast again where bytes were before: into a hole each sync waits until the file system has
// made its own note of the new place durable. So a store at rest writes zeros into free space, piece by piece,
// until it has as much of it ready as it keeps at rest (space.go). What is ready is warm like what was freed: free for
// everybody, written first, and given back first when the host is short of room.
//
// A piece is taken from the allocator while it is written, so no block that anything leads to is ever touched. Nothing
// is logged and nothing synced: after a crash it is free space like any other.

const (
	aheadBlocks = 256     // a piece: whoever comes meanwhile waits for one at most
	aheadPieces = 64      // between two checkpoints of a store at rest: others may be busy on the same disk
	aheadLook   = 1 << 16 // places that are looked at for one piece
)

// atWork reports whether anybody wants something of the store or its disk. Caller holds mu.
func (s *Store) atWork() bool {
	return s.failed != nil || s.closing || s.ckptWant || !s.checkpointed() || s.pins.readers[s.pins.gen].Load() > 0
}

// writeAhead makes some free space ready, and stops when there is work. Only the checkpointer calls it, at rest.
func (s *Store) writeAhead() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var zero []byte
	for range aheadPieces {
		if s.atWork() || s.noPunch || s.noAhead || len(s.warm)+aheadBlocks/punchBlocks > s.restLimit() {
			break
		}
		at, e := s.nextAhead()
		if e.n == 0 || s.avail() < e.n {
			break
		}
		if zero == nil {
			zero = make([]byte, aheadBlocks*BlockBytes)
		}
		s.alloc.hold(e)
		s.ahead = e.n
		s.mu.Unlock()
		back, err := s.canPunch(e), error(nil)
		if back {
			err = s.data.writeAhead(e, zero)
		}
		s.mu.Lock()
		s.ahead = 0
		s.alloc.release(e)
		s.room.Broadcast() // for who found no room but this
		s.noPunch = !back
		if !back || err != nil {
			// Nothing is lost: who writes there next is told the same. A full host may have room again later.
			s.noAhead = !noRoom(err)
			break
		}
		for i := range e.n / punchBlocks {
			s.warm = slices.Insert(s.warm, at+int(i), e.phys/punchBlocks+i)
		}
	}
	s.preferWarm()
}

// nextAhead finds a piece that is free and of which nothing is warm, and its place in warm, which is sorted. Caller holds mu.
func (s *Store) nextAhead() (at int, e extent) {
	for range aheadLook {
		e = extent{s.aheadAt, aheadBlocks}
		if e.phys+e.n > s.alloc.total {
			s.aheadAt = 0
			break
		}
		s.aheadAt += aheadBlocks
		if s.alloc.anyTaken(e) {
			continue
		}
		at, _ = slices.BinarySearch(s.warm, e.phys/punchBlocks)
		if at == len(s.warm) || s.warm[at] >= (e.phys+e.n)/punchBlocks {
			return at, e
		}
	}
	return 0, extent{}
}

// canPunch reports whether what is written into e can be given back. It is asked once. Only the checkpointer calls it.
func (s *Store) canPunch(e extent) bool {
	if !s.punches {
		_, s.punches = s.punch([]extent{e})
	}
	return s.punches
}

// writeAhead writes past the page cache, if there is a way, and does not wait for room on the host.
func (b *blockFile) writeAhead(e extent, zero []byte) error {
	f := b.direct
	if f == nil {
		f = b.f
	}
	if p, ok := f.(patientFile); ok {
		f = p.File
	}
	_, err := f.WriteAt(zero, int64(e.phys)*BlockBytes)
	return err
}
