package store

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/osd"
)

// Submit applies t at once for every later read and calls done when it is durable, never from
// inside Submit, in order within its PG. It waits while too much is held in memory or in the
// log or is on its way to the block file, until there is room; nothing that done does can be in
// the way of that. Bytes that go straight to the block file are read after it has returned.
func (s *Store) Submit(t *osd.Txn, done func(error)) {
	pl := plans.Get().(*plan)
	defer pl.release()
	err := pl.build(t, s.o.DirectBytes)
	if err == nil && s.logBytes(pl) > s.maxLogged() {
		// Copies of sparse objects, in pieces that are small each: whole blocks of them need not go through the log.
		pl.reset()
		err = pl.build(t, BlockBytes)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		err = s.admit(pl)
	}
	avail, reserved := s.avail(), s.reserved
	var direct *transfer
	if err == nil && pl.direct > 0 {
		pl.extents = s.alloc.alloc(pl.extents, uint64(pl.direct))
		if err = s.alloc.err; err == nil {
			pl.place()
			direct = s.launch(pl)
		}
	}
	if err == nil {
		err = s.pg(t.PG).checkLog(t)
	}
	if err == nil {
		err = s.apply(pl)
	}
	s.dropBases()
	if err != nil {
		s.fail(err)
		if s.closing { // the loops that tell may have gone home
			go done(s.failed)
			return
		}
		s.ready = append(s.ready, completion{done: done, err: s.failed})
		s.work.Signal()
		return
	}
	if s.host.tight.Load() {
		s.promised = excess(s.promised, excess(avail, s.avail())*BlockBytes)
	}
	s.metaGrowth.add(t)
	s.count.Txns++
	s.logOrHold(pl, direct, excess(reserved, s.reserved), done)
	if s.wantsCheckpoint() {
		s.askCheckpoint()
	}
}

// log appends the transaction to the log and returns where it ends.
func (s *Store) log(pl *plan) journal.Pos {
	if pl.bytes < s.o.Limits.Record {
		b := s.w.BeginSized(pl.bytes)
		b = append(b, partFirst|partLast)
		b = pl.encode(b)
		if s.w.Len(b) > pl.bytes {
			must.Holdf(false, "log record of %d bytes, estimated %d", s.w.Len(b), pl.bytes)
		}
		return s.w.Commit(b)
	}
	return s.logRecord(pl.record())
}

// record encodes the transaction into a buffer of its own.
func (pl *plan) record() []byte {
	rec := pl.encode(make([]byte, 0, pl.bytes))
	must.Holdf(len(rec) < pl.bytes, "log record of %d bytes, estimated %d", len(rec), pl.bytes)
	return rec
}

// logRecord is log for an encoded transaction of any size.
func (s *Store) logRecord(rec []byte) (pos journal.Pos) {
	limit := s.o.Limits.Record
	part := byte(partFirst)
	for len(rec) > 0 {
		n := min(len(rec), limit-1)
		if n == len(rec) {
			part |= partLast
		}
		b := append(s.w.BeginSized(1+n), part)
		pos = s.w.Commit(append(b, rec[:n]...))
		rec, part = rec[n:], 0
	}
	return pos
}

// logBytes is an upper bound of what the transaction takes in the log.
func (s *Store) logBytes(pl *plan) int64 {
	parts := pl.bytes/(s.o.Limits.Record-1) + 1
	return int64(pl.bytes + parts*(journal.HeaderBytes+16))
}

// maxLogged is what one transaction may take there.
func (s *Store) maxLogged() int64 { return (s.wal.ring.Size - int64(s.o.Limits.Window())) / 2 }

// reserveBlocks are kept for transactions that give space back but need a block to do so.
func (s *Store) reserveBlocks() uint64 { return min(256, s.alloc.total/64) }

// admit waits until there is room for the transaction: in memory, in the log, in the block
// file. Caller holds mu.
func (s *Store) admit(pl *plan) error {
	if s.logBytes(pl) > s.maxLogged() {
		return fmt.Errorf("%w: pg %v: %d bytes to be logged, at most %d", ErrTooLarge, pl.t.PG, s.logBytes(pl), s.maxLogged())
	}
	for {
		if s.failed != nil {
			return s.failed
		}
		if s.closing {
			return ErrClosed
		}
		if s.aloft > 0 && s.aloft+pl.direct*BlockBytes > maxAloft {
			s.room.Wait()
			continue
		}
		if s.logBytes(pl) > s.logRoom() ||
			(s.dirtyBufs+len(s.frozen)) > 0 && (s.dirtyBufs+len(s.frozen)+pl.small)*BlockBytes > s.o.DirtyBytes ||
			s.dirtyKeys > 4*s.dirtyKeyLimit() {
			s.askCheckpoint()
			s.room.Wait()
			continue
		}
		need := uint64(pl.direct + pl.small)
		keep := uint64(0)
		if pl.grows {
			keep = s.reserveBlocks()
		}
		if s.avail() >= need+keep {
			return nil
		}
		if s.nfreed == 0 && s.dirtyBufs == 0 && !s.ckptBusy && s.ahead == 0 && s.held.spared == 0 {
			return fmt.Errorf("%w: pg %v: %d blocks wanted, %d of %d left", ErrNoSpace, pl.t.PG, need, s.avail(), s.alloc.total-1)
		}
		s.askCheckpoint() // brings back what was freed, and what buffers replace
		s.room.Wait()
	}
}

// wantsCheckpoint says whether enough has changed for a checkpoint. Caller holds mu.
func (s *Store) wantsCheckpoint() bool {
	if s.ckptBusy || s.ckptWant {
		return false
	}
	room := s.logRoom()
	return s.dirtyBufs*BlockBytes > s.o.DirtyBytes/2 || s.dirtyKeys > s.dirtyKeyLimit() ||
		room < (s.wal.ring.Size-int64(s.o.Limits.Window()))/2 ||
		s.nfreed > s.alloc.total/8 || s.alloc.cached > 2*maxCachedGroups || s.spaceWantsCheckpoint()
}
