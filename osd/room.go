package osd

import "github.com/capstan-fs/capstan/wire"

// A store that is asked for blocks it has not got ends, and the OSD with all its PGs. So nothing is
// submitted that makes data grow before somebody has looked whether there is room:
//
//	client's write, before it is accepted ─────▶ ENOSPC without a grant of every member (grant.go)
//	client's write, at the primary ── full ──▶ ENOSPC, also when a member is full: it says so
//	entry, at a member             ── takes ─▶ not acknowledged; the primary drops it in the end
//	entry, at a learner            ── takes ─▶ the object is missing, and copied when there is room
//	copies of objects              ── takes ─▶ not installed
//
// What gives space back always passes: the store keeps blocks for that.

// From how full on, in percent, a store takes what only deletes may write, and nothing more.
const (
	fullPct     = 95
	failsafePct = 98
)

// fullness is how full a store is, as far as others need to know.
type fullness = uint8

const (
	hasRoom    fullness = iota
	isFull              // ENOSPC for clients
	isFailsafe          // and for ranks
)

// dataLimit is how far granted writes and copies may fill a store: a third into the reserve. The
// rest belongs to the ranks' journals, without which nothing can be deleted.
func dataLimit(total uint64) uint64 { return total / 100 * (fullPct + 1) }

// fullness of the own store; reserved space counts as used. The map's flag comes later, and 3 % of a
// small disk fill faster.
func (o *OSD) fullness() fullness {
	level := func() fullness {
		switch {
		case o.total == 0:
		case o.blocks.used > o.blocks.total/100*failsafePct && o.headroom < minHeadroom:
			return isFailsafe
		case o.used+o.reserved.bytes > o.total/100*fullPct:
			return isFull
		}
		return hasRoom
	}
	if level() != hasRoom { // by an estimate that is too high
		o.lookForRoom()
	}
	return level()
}

// fullness of the fullest member.
func (p *pg) fullness() fullness { return max(p.o.fullness(), p.membersFull()) }

// takesCopy is takes for an object that a learner is filled with. Filling leaves granted space and the
// ranks' reserve alone. More says that the object comes in parts.
func (p *pg) takesCopy(c *wire.ObjCopy, more bool) bool {
	o := p.o
	old, exists := o.store.Stat(p.id, c.Name)
	total, used := o.lookForRoom()
	n := excess(c.DataLen(), old.Allocated)
	if !exists || more { // else the copy replaces about as many pairs
		for _, pair := range c.Omap {
			n += uint64(len(pair.Key) + len(pair.Val))
		}
	}
	if n > 0 && total > 0 && used+o.reserved.bytes+n > dataLimit(total) && !o.fault(FaultNoRoom) {
		p.crowded = copyGrowth(c)
		return false
	}
	return p.takes(copyGrowth(c))
}

// heardFull notes how full a peer says that it is.
func (o *OSD) heardFull(id wire.OSDID, f fullness) {
	if f == hasRoom {
		delete(o.fullPeers, id)
		return
	}
	o.fullPeers[id] = f
}

// membersFull is the fullness of the fullest other member.
func (p *pg) membersFull() (f fullness) {
	if len(p.o.fullPeers) == 0 {
		return hasRoom
	}
	for _, q := range p.peers {
		if !q.learner || q == p.pending {
			f = max(f, p.o.fullPeers[q.m.ID])
		}
	}
	return f
}

const storeBlock = 4096 // what stores give out

// growth is the most that steps with resulting bytes take of a store: every block that is touched may
// need a new one, for what was there goes only afterwards.
func growth(muts []wire.ObjOp) (n uint64) {
	for i := range muts {
		if m := &muts[i]; m.Kind == wire.ObjWrite && m.DataLen > 0 {
			n += (uint64(m.DataLen)/storeBlock + 2) * storeBlock
		}
	}
	return n
}

// copyGrowth is that of a copy.
func copyGrowth(c *wire.ObjCopy) uint64 {
	return c.DataLen() + 2*storeBlock*uint64(len(c.Extents))
}

// fits reports whether the own store has room for n bytes more. It is asked only when what it had at the
// last look may be used up: every entry comes by here.
func (o *OSD) fits(n uint64) bool {
	if n > o.room {
		o.lookForRoom()
	}
	return n <= o.room || o.fault(FaultNoRoom)
}

// takes is fits for what the next transaction holds, with what it holds already.
func (o *OSD) takes(n uint64) bool {
	ok := n == 0 || o.fits(n)
	if ok {
		o.spend(n)
		o.promised += n
	}
	return ok
}

// takes is OSD.takes for what a replica was sent. What finds no room is remembered.
func (p *pg) takes(n uint64) bool {
	if p.crowded = 0; !p.o.takes(n) {
		p.crowded = n
	}
	return p.crowded == 0
}

// noRoom: there is still none for the entry that found none. It is not to be sent again before there is. A learner whose
// acknowledgements do not count takes entries without room too: it is copies that have to wait.
func (p *pg) noRoom() bool {
	return p.crowded > 0 && (p.role == roleMember || p.learn.counts(p)) && !p.o.fits(p.crowded)
}

// spend notes that n bytes of what the last look found are gone: between two looks there is time for many writes.
func (o *OSD) spend(n uint64) {
	o.room -= min(n, o.room)
	o.headroom = excess(o.headroom, n)
	o.used += n
	o.blocks.used += n
}

// lookForRoom asks the store. A fiftieth is left, 2 MiB of a large one, for what gives space back.
func (o *OSD) lookForRoom() (total, used uint64) {
	o.total, o.used = o.store.Space()
	total, used = o.blockSpace()
	o.blocks.total, o.blocks.used = total, used
	limit := total - min(total/50, 2<<20)
	if total == 0 {
		limit = 1 << 62
	}
	o.headroom = o.storeHeadroom(used)
	o.room = excess(max(limit, used+o.headroom), used+o.promised)
	return o.total, o.used
}
