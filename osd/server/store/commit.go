package store

import (
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/journal"
)

// commitLoop makes the log durable, one group at a time: the next group gathers meanwhile. Two of it
// run. Whoever ends a group also tells the submitters, unless the other one is at that already: a
// submitter's callback may block on a lock that a waiting Submit holds, and then the other loop goes
// on committing, which is what that Submit waits for.
func (s *Store) commitLoop() {
	defer s.wg.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		s.tell()
		off, b, ok := journal.Pos(0), []byte(nil), false
		if s.failed == nil && s.w.InFlight() == 0 {
			off, b, ok = s.w.Next()
		}
		if !ok {
			if s.closing && (s.failed != nil || !s.w.Queued() && s.w.InFlight() == 0) && len(s.ready) == 0 {
				return
			}
			s.work.Wait()
			continue
		}
		// The blocks of these records are synced meanwhile. A replay knows a record whose data did not
		// arrive (replay.go), and the run is not durable before both are there.
		began, transfers := time.Now(), s.logged
		s.logged = nil
		s.mu.Unlock()
		err := s.commitLog(b)
		s.mu.Lock()
		if err == nil {
			err = s.awaitTransfers(transfers)
		}
		s.count.CommitTook.Add(int64(time.Since(began)))
		if err != nil {
			s.fail(err)
			continue
		}
		s.count.Commits++
		s.count.LogBytes += uint64(len(b))
		durable := s.w.Done(off)
		n := 0
		for n < len(s.waiting) && s.waiting[n].pos <= durable {
			n++
		}
		if n > 0 {
			s.ready = append(s.ready, s.waiting[:n]...)
			clear(s.waiting[copy(s.waiting, s.waiting[n:]):])
			s.waiting = s.waiting[:len(s.waiting)-n]
		}
		if s.ckptBusy {
			s.room.Broadcast() // it waits for what it shows to be durable
		}
		if s.closing || s.w.Queued() {
			s.work.Signal()
		}
	}
}

// Logged is a number that rises with every commit, also across restarts. It goes back only if the disk
// loses what it has confirmed. The salvage of a damaged log sets it at random. It is never 0.
func (s *Store) Logged() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return uint64(s.w.Durable()) + 1
}

func (s *Store) commitLog(b []byte) error {
	s.logStall.begin()
	defer s.logStall.end()
	if err := s.appender.append(b); err != nil {
		return fmt.Errorf("%s: %w", walName, err)
	}
	return nil
}

// tell calls the callbacks that are due, outside of mu, one loop at a time.
func (s *Store) tell() {
	if s.telling || len(s.ready) == 0 {
		return
	}
	s.telling = true
	var batch []completion
	for len(s.ready) > 0 {
		batch, s.ready = s.ready, batch[:0]
		s.mu.Unlock()
		for i := range batch {
			batch[i].done(batch[i].err)
		}
		clear(batch)
		s.mu.Lock()
	}
	s.telling = false
	if s.closing {
		s.work.Broadcast()
	}
}
