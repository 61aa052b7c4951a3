package store

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// A commit waits for the direct writes of its records, and all later records wait for that commit.
// So the record of a large write is held back until its blocks are durable, and with it the later
// records of its PG. Other PGs overtake them. Replay may apply PGs in any order, because they share
// only space: a block changes its owner only across a checkpoint, and for buffers see heldTxn.spared.
//
// Two kinds of records are logged before their blocks are durable. An eager one has so few that it
// delays others little, and saves the time of one sync. And a checkpoint logs all held records,
// because the state that it stores must be exactly that of the log at its mark.

const (
	maxEagerBytes = 256 << 10 // of one transaction
	eagerTxns     = 4         // of that size may be unsynced
)

// heldTxn is a transaction that is applied and not logged.
type heldTxn struct {
	pg       wire.PGID
	record   []byte
	logBytes int64
	transfer *transfer
	done     func(error)
	// spared counts the blocks of the buffers that it has dropped. A replay without this record still
	// needs them, so no other PG may have them yet.
	spared uint64
}

// heldTxns are limited by the room in the log, which is reserved for them.
type heldTxns struct {
	txns     []heldTxn // in the order of Submit
	pgs      map[wire.PGID]bool
	logBytes int64
	spared   uint64
}

func (h *heldTxns) add(t heldTxn) {
	h.txns = append(h.txns, t)
	h.pgs[t.pg] = true
	h.logBytes += t.logBytes
	h.spared += t.spared
}

// take removes and returns the transactions of each PG up to its first that is not ready.
func (h *heldTxns) take(ready func(*transfer) bool) (taken []heldTxn) {
	clear(h.pgs)
	kept := 0
	for _, t := range h.txns {
		if h.pgs[t.pg] || !ready(t.transfer) {
			h.pgs[t.pg] = true
			h.txns[kept] = t
			kept++
			continue
		}
		h.logBytes -= t.logBytes
		h.spared -= t.spared
		taken = append(taken, t)
	}
	h.txns = slices.Delete(h.txns, kept, len(h.txns))
	return taken
}

func (h *heldTxns) takeAll() []heldTxn { return h.take(func(*transfer) bool { return true }) }

// mayBeEager reports whether pl may be logged before its blocks are durable. Caller holds mu, as for
// all that follow.
func (s *Store) mayBeEager(pl *plan) bool {
	bytes := pl.direct * BlockBytes
	return !s.held.pgs[pl.t.PG] && bytes <= s.o.eagerBytes && s.eagerBytes+bytes <= eagerTxns*s.o.eagerBytes
}

// logOrHold takes a transaction that has been applied.
func (s *Store) logOrHold(pl *plan, t *transfer, spared uint64, done func(error)) {
	if !s.held.pgs[pl.t.PG] && (t == nil || t.eager) {
		s.awaitCommit(s.log(pl), t, done)
		return
	}
	s.held.add(heldTxn{pg: pl.t.PG, record: pl.record(), logBytes: s.logBytes(pl), transfer: t, done: done, spared: spared})
}

// logDurable logs the held transactions that wait for no blocks any more.
func (s *Store) logDurable() { s.logHeld(s.held.take((*transfer).durable)) }

func (s *Store) logHeld(txns []heldTxn) {
	for _, t := range txns {
		s.awaitCommit(s.logRecord(t.record), t.transfer, t.done)
	}
}

// awaitCommit has done called when t is durable, and the log up to pos.
func (s *Store) awaitCommit(pos journal.Pos, t *transfer, done func(error)) {
	s.waiting = append(s.waiting, completion{pos: pos, done: done})
	if !t.durable() {
		s.logged = append(s.logged, t)
	}
	if s.w.InFlight() == 0 {
		s.work.Signal()
	}
}

// logRoom is what further transactions may take of the log.
func (s *Store) logRoom() int64 {
	return s.wal.ring.Room(s.header.Expire.Pos, s.w.End(), s.o.Limits) - s.held.logBytes
}

// checkpointed reports whether the last checkpoint has all transactions.
func (s *Store) checkpointed() bool { return s.w.End() == s.header.Expire.Pos && len(s.held.txns) == 0 }
