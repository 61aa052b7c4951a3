// Package space decides what the store has room for. A store that runs out of blocks fails, and
// the OSD with it, so everything that grows the data is checked before it is submitted:
//
//	a client's write, before it is accepted   ENOSPC without a grant from every member
//	a client's write, at the primary          ENOSPC, also if a member has reported that it is full
//	a log entry, at a member                  not acknowledged; the primary drops the member
//	a log entry, at a learner                 the object is missing until there is room
//	a copy of an object                       not installed
//
// Changes that free space always pass. The store keeps blocks for them.
package space

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// From these percentages on, a store refuses the writes of clients, and then those of ranks.
const (
	fullPct     = 95
	failsafePct = 98
)

// nearFullPct is the use from which work that can wait takes no further space.
const nearFullPct = 85

// Fullness is what an OSD tells its peers about its space.
type Fullness = uint8

// The levels of Fullness.
const (
	HasRoom  Fullness = iota
	Full              // ENOSPC for clients
	Failsafe          // ENOSPC for ranks too
)

// Store reports its size and use in bytes. A total of 0 means no limit.
type Store interface {
	Space() (total, used uint64)
}

// Tracker follows the space of one OSD between looks at the store.
type Tracker struct {
	env   *env.Env
	store Store
	// exceeds reports whether bytes do not fit into the store's room. A seeded bug replaces it.
	exceeds func(bytes, room uint64) bool

	// As of the last Refresh, and corrected by what was submitted since.
	total, used uint64
	blocks      struct{ total, used uint64 } // without the database
	headroom    uint64                       // of a thinStore
	room        uint64

	promised uint64 // to the transaction that is being built
	reserved reservations
	peers    map[wire.OSDID]Fullness // those that are nearly full, or without room
}

// New returns a tracker for store.
func New(e *env.Env, store Store) *Tracker {
	return &Tracker{env: e, store: store, peers: map[wire.OSDID]Fullness{},
		exceeds: func(bytes, room uint64) bool { return bytes > room }}
}

// dataLimit is how far granted writes and copies may fill a store. The rest belongs to the ranks'
// journals, without which nothing can be deleted.
func dataLimit(total uint64) uint64 { return total / 100 * (fullPct + 1) }

// Refresh asks the store. It keeps 2 %, at most 2 MiB, for changes that free space.
func (t *Tracker) Refresh() (total, used uint64) {
	t.total, t.used = t.store.Space()
	total, used = t.blockSpace()
	t.blocks.total, t.blocks.used = total, used
	limit := total - min(total/50, 2<<20)
	if total == 0 {
		limit = 1 << 62
	}
	t.headroom = t.storeHeadroom(used)
	t.room = excess(max(limit, used+t.headroom), used+t.promised)
	return t.total, t.used
}

// Tick refreshes the figures and ends expired reservations.
func (t *Tracker) Tick() {
	t.Refresh()
	t.reserved.expire(t.env.Now, t.env.Map.IsBlocklisted)
	t.setAside(t.reserved.bytes)
}

// Disconnected shortens the reservations that were made over a connection.
func (t *Tracker) Disconnected(conn uint64) { t.reserved.disconnected(conn, t.env.Now) }

// Reserved is the sum of the clients' reservations.
func (t *Tracker) Reserved() uint64 { return t.reserved.bytes }

// Fullness is that of the local store, with reserved space counted as used. The map's full flag
// comes too late for a small disk.
func (t *Tracker) Fullness() Fullness {
	level := func() Fullness {
		switch {
		case t.total == 0:
		case t.blocks.used > t.blocks.total/100*failsafePct && t.headroom < minHeadroom:
			return Failsafe
		case t.used+t.reserved.bytes > t.total/100*fullPct:
			return Full
		}
		return HasRoom
	}
	if level() != HasRoom { // the estimate errs on the high side
		t.Refresh()
	}
	return level()
}

// SetPeer records the fullness that a peer has reported.
func (t *Tracker) SetPeer(id wire.OSDID, f Fullness, nearFull bool) {
	if f == HasRoom && !nearFull {
		delete(t.peers, id)
		return
	}
	t.peers[id] = f
}

// Peer is the fullness that a peer reported last.
func (t *Tracker) Peer(id wire.OSDID) Fullness { return t.peers[id] }

// PeerIsShort reports whether a peer has last said that it is nearly full, or fuller.
func (t *Tracker) PeerIsShort(id wire.OSDID) bool {
	_, isShort := t.peers[id]
	return isShort
}

// NearFull is the estimate for the local store. The map's flag comes too late for work that writes without a pause, and
// not at all while the monitors are away.
func (t *Tracker) NearFull() bool {
	return t.total > 0 && t.used+t.reserved.bytes > t.total/100*nearFullPct
}

// Fits reports whether the store has room for n more bytes.
func (t *Tracker) Fits(n uint64) bool {
	if n > t.room {
		t.Refresh()
	}
	return !t.exceeds(n, t.room)
}

// StaysBelowFull reports whether n more bytes would leave the reserves and all grants alone.
func (t *Tracker) StaysBelowFull(n uint64) bool { return t.staysBelow(fullPct, n) }

// StaysBelowNearFull reports whether the store would not be nearly full with n more bytes.
func (t *Tracker) StaysBelowNearFull(n uint64) bool { return t.staysBelow(nearFullPct, n) }

func (t *Tracker) staysBelow(pct, n uint64) bool {
	total, used := t.Refresh()
	return total == 0 || used+t.reserved.bytes+n <= total/100*pct
}

// Take claims n bytes for the transaction that is being built, if they fit.
func (t *Tracker) Take(n uint64) bool {
	ok := n == 0 || t.Fits(n)
	if ok {
		t.Spend(n)
		t.promised += n
	}
	return ok
}

// Submitted says that the store now accounts for what Take has claimed.
func (t *Tracker) Submitted() { t.promised = 0 }

// Spend counts n bytes as used until the next Refresh.
func (t *Tracker) Spend(n uint64) {
	t.room -= min(n, t.room)
	t.headroom = excess(t.headroom, n)
	t.used += n
	t.blocks.used += n
}

// Refuses decides on ENOSPC for a client's write, given the fullness of the fullest member. Deletes
// and truncates always pass. A large write must leave room for those that other primaries admit at
// the same moment, or together they would use up the reserve of the ranks' journals.
func (t *Tracker) Refuses(op *wire.OSDOp, most Fullness) bool {
	size := uint64(0)
	for i := range op.Ops {
		size += uint64(len(op.Ops[i].Data))
	}
	switch try := op.Flags&wire.OSDFullTry != 0; {
	case try && !slices.ContainsFunc(op.Ops, writesBlocks):
		return false // directory updates take no blocks, and they let the journal be trimmed
	case !t.Fits(size + 2*object.BlockBytes*uint64(len(op.Ops))):
	case try && most < Failsafe:
		return false
	case op.Flags&wire.OSDGranted != 0 && most < Failsafe:
		total, used := t.blockSpace()
		if total == 0 || used <= dataLimit(total) || size+minHeadroom <= t.storeHeadroom(used) {
			return false
		}
	case most == HasRoom && (!t.env.Map.Full || op.Flags&wire.OSDRelocating != 0):
		total, used := t.store.Space()
		if total == 0 || used+t.reserved.bytes+4*size <= total/100*fullPct {
			return false
		}
	}
	return slices.ContainsFunc(op.Ops, mayGrow)
}

func writesBlocks(op wire.ObjOp) bool {
	return op.Kind == wire.ObjWrite || op.Kind == wire.ObjWriteFull || op.Kind == wire.ObjAppend
}

func mayGrow(op wire.ObjOp) bool {
	switch op.Kind {
	case wire.ObjRemove, wire.ObjTruncate, wire.ObjZero, wire.ObjRmXattr, wire.ObjOmapRemove, wire.ObjOmapClear:
		return false
	}
	return op.Kind.Mutates()
}
