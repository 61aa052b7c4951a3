package space

import (
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// usualObject is the size that a learner assumes for an object that it has not seen.
const usualObject = 4 << 20

// Claim takes space for what one PG receives from its primary, and remembers what did not fit.
type Claim struct {
	t       *Tracker
	canWait func() bool // the PG only moves
	isStuck func() bool // it takes no writes, and so no deletions, until it has another copy
	short   uint64      // bytes that the last request needed in vain
	unmoved uint64      // bytes that the last copy would have added, if it was refused and can wait
}

// NewClaim returns the claim of one PG. Unless isStuck holds, its copies leave room for clients.
func (t *Tracker) NewClaim(canWait, isStuck func() bool) *Claim {
	return &Claim{t: t, canWait: canWait, isStuck: isStuck}
}

// Take is Tracker.Take.
func (c *Claim) Take(n uint64) bool {
	c.short = 0
	if !c.t.Take(n) {
		c.short = n
	}
	return c.short == 0
}

// Fits is Tracker.Fits.
func (c *Claim) Fits(n uint64) bool {
	c.short = 0
	if !c.t.Fits(n) {
		c.short = n
	}
	return c.short == 0
}

// TakeCopy is Take for a copy that fills a learner. Such copies leave granted space and the ranks'
// reserve alone. Added is what the copy needs beyond the object that it replaces.
func (c *Claim) TakeCopy(cp *wire.ObjCopy, added uint64) bool {
	c.unmoved = 0
	if c.fitsCopy(added) {
		return c.Take(object.CopyGrowth(cp))
	}
	c.short = object.CopyGrowth(cp)
	if c.canWait() {
		c.unmoved = added
	}
	return false
}

func (c *Claim) fitsCopy(added uint64) bool {
	t := c.t
	total, used := t.Refresh()
	limit := total / 100 * wire.LastWritablePct
	if c.isStuck() {
		limit = dataLimit(total)
	} else if c.canWait() {
		limit = total / 100 * wire.BackgroundFillPct
	}
	return added == 0 || total == 0 || !t.exceeds(used+t.reserved.bytes+added, limit)
}

// LearnerSpace is the Tracker as the learner of one PG sees it.
type LearnerSpace struct {
	*Tracker
	claim *Claim
}

// ForLearner returns that view.
func (c *Claim) ForLearner() LearnerSpace { return LearnerSpace{c.t, c} }

// CopyRoom is 0 while a move waits for room, which may take days, so that no copy is sent in vain.
func (s LearnerSpace) CopyRoom(limit int) int {
	if c := s.claim; c.unmoved > 0 && !c.fitsCopy(c.unmoved) {
		return 0
	}
	return s.Tracker.CopyRoom(limit)
}

// TakeShard is Take for a shard. Like a copy, it leaves granted space and the ranks' reserve alone.
// The shard of a client's write frees no replicas, so it stops at the full ratio.
func (t *Tracker) TakeShard(n uint64, put *wire.ShardPut) bool {
	total, used := t.Refresh()
	limit := dataLimit(total)
	if put.ForClient {
		limit = total / 100 * fullPct
	}
	if put.FillLimit != 0 {
		limit = min(limit, total/100*uint64(put.FillLimit))
	}
	return (total == 0 || used+t.reserved.bytes+n <= limit) && t.Take(n)
}

// Clear forgets what did not fit.
func (c *Claim) Clear() { c.short, c.unmoved = 0, 0 }

// Refused reports whether the last request did not fit.
func (c *Claim) Refused() bool { return c.short > 0 || c.unmoved > 0 }

// StillShort reports whether that request would not fit now either.
func (c *Claim) StillShort() bool { return c.short > 0 && !c.t.Fits(c.short) }

// CopyRoom is how many objects a learner may request, at most limit. Near the failsafe ratio it
// is one at a time, and then none.
func (t *Tracker) CopyRoom(limit int) int {
	total, used := t.store.Space()
	if total == 0 {
		return limit
	}
	if most := total / 100 * failsafePct; used <= most {
		return int(min(1+(most-used)/usualObject, uint64(limit)))
	}
	return 0
}
