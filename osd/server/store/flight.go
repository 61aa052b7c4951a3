package store

import (
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/osd/internal/throttle"
)

// Large writes fly: Submit gives them their blocks and goes on, a few goroutines write them,
// past the page cache where the system can, and one syncs them. Until a flight has landed its
// bytes are read from where Submit found them.
//
//	Submit ──▶ flights ──▶ flyLoop (maxFlyers) ──▶ landed ──▶ syncLoop ──▶ held records are logged
//	                       └──────────── the unsynced window ──────────┘

const (
	maxFlyers = 4 // goroutines that write
	// maxAloft is the bytes in the air at which Submit waits. An OSD's own windows keep it below that.
	maxAloft = 192 << 20
)

// unsyncedWindow limits what the device has been given and has not synced. A write of the log, or any
// sync, may have to wait for that much.
var unsyncedWindow = throttle.Limits{Min: 4 << 20, Initial: 8 << 20, Max: 32 << 20}

// transfer is the direct writes of one transaction.
type transfer struct {
	eager           bool // its record is logged at once (held.go), so its flights go first
	aloft, unsynced int  // bytes
}

// durable is also true of a transaction without direct writes, whose transfer is nil.
func (t *transfer) durable() bool { return t == nil || t.unsynced == 0 }

// flight is one run of blocks on its way to the block file.
type flight struct {
	of      *transfer
	at      extent
	data    []byte    // belongs to whoever submitted it, who keeps it as it is until it is durable
	takenAt time.Time // zero until somebody writes it
}

// launch sends the direct writes of pl on their way. Caller holds mu.
func (s *Store) launch(pl *plan) *transfer {
	bytes := pl.direct * BlockBytes
	t := &transfer{eager: s.mayBeEager(pl), aloft: bytes, unsynced: bytes}
	s.aloft += bytes
	if t.eager {
		s.eagerBytes += bytes
	}
	most := s.unsynced.Size() / maxFlyers >> 20 << 20 / BlockBytes // whole MiB
	for i := range pl.ops {
		o := &pl.ops[i]
		for a := 0; a < len(o.refs); {
			b := a + 1
			for b < len(o.refs) && b-a < most && o.refs[b].phys == o.refs[a].phys+uint64(b-a) {
				b++
			}
			s.flights = append(s.flights, &flight{of: t, at: extent{o.refs[a].phys, uint64(b - a)}, data: o.data[a*BlockBytes : b*BlockBytes]})
			s.fly.Signal()
			a = b
		}
	}
	return t
}

// flyLoop writes flights until the store closes.
func (s *Store) flyLoop() {
	defer s.wg.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		f := s.nextFlight()
		if f == nil {
			if s.flightsOver() {
				return
			}
			s.fly.Wait()
			continue
		}
		f.takenAt = time.Now()
		s.unsynced.Begin(len(f.data))
		s.mu.Unlock()
		err := s.data.writeDirect(f.at, f.data)
		s.mu.Lock()
		if err != nil {
			s.fail(fmt.Errorf("%s: %w", blockName, err))
		}
		s.land(f)
	}
}

// flightsOver reports whether nothing will be written any more. Caller holds mu.
func (s *Store) flightsOver() bool { return s.failed != nil || s.closing && len(s.flights) == 0 }

// nextFlight is the one to write now, nil: there is none. Caller holds mu.
func (s *Store) nextFlight() (next *flight) {
	if s.failed != nil {
		return nil
	}
	for _, f := range s.flights {
		switch {
		case !f.takenAt.IsZero():
		case f.of.eager:
			return f
		case next == nil && s.unsynced.HasRoom():
			next = f
		}
	}
	return next
}

// land passes f on to syncLoop. Caller holds mu.
func (s *Store) land(f *flight) {
	i := slices.Index(s.flights, f)
	s.flights = slices.Delete(s.flights, i, i+1)
	s.aloft -= len(f.data)
	f.of.aloft -= len(f.data)
	s.landed = append(s.landed, f)
	s.down.Signal()
	s.room.Broadcast()
}

// syncDue reports whether a sync would complete a transfer, or free much of the window. Caller holds mu.
func (s *Store) syncDue() bool {
	bytes := 0
	for _, f := range s.landed {
		bytes += len(f.data)
		if f.of.aloft == 0 || bytes >= s.unsynced.Size()/2 {
			return true
		}
	}
	return false
}

// syncLoop makes landed flights durable until the store closes or fails.
func (s *Store) syncLoop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.failed == nil {
		if !s.syncDue() {
			if s.flightsOver() {
				return
			}
			s.down.Wait()
			continue
		}
		landed := s.landed
		s.landed = nil
		s.mu.Unlock()
		err := s.data.sync()
		s.mu.Lock()
		if err != nil {
			s.fail(fmt.Errorf("%s: %w", blockName, err))
			return
		}
		for _, f := range landed {
			s.unsynced.End(len(f.data), int64(time.Since(f.takenAt)))
			f.of.unsynced -= len(f.data)
			if f.of.eager {
				s.eagerBytes -= len(f.data)
			}
		}
		s.logDurable()
		s.synced.Broadcast()
		if len(s.flights) > 0 || s.closing {
			s.fly.Broadcast()
		}
	}
}

// awaitTransfers waits until they are durable. Caller holds mu.
func (s *Store) awaitTransfers(list []*transfer) error {
	for _, t := range list {
		for !t.durable() {
			if s.failed != nil {
				return s.failed
			}
			s.synced.Wait()
		}
	}
	return nil
}

// inFlight is the newest content of a block that may not be in the block file yet; nil: it is.
// Caller holds mu.
func (s *Store) inFlight(phys uint64) []byte {
	for _, f := range s.flights {
		if i := phys - f.at.phys; phys >= f.at.phys && i < f.at.n {
			return f.data[i*BlockBytes : (i+1)*BlockBytes]
		}
	}
	return nil
}
