package space

import (
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// usualObject is the size that a learner assumes for an object that it has not seen.
const usualObject = 4 << 20

// Claim takes space for what one PG receives from its primary, and remembers what did not fit.
type Claim struct {
	t     *Tracker
	short uint64 // bytes that the last request needed in vain
}

// NewClaim returns the claim of one PG.
func (t *Tracker) NewClaim() *Claim { return &Claim{t: t} }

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
	t := c.t
	total, used := t.Refresh()
	if added > 0 && total > 0 && t.exceeds(used+t.reserved.bytes+added, dataLimit(total)) {
		c.short = object.CopyGrowth(cp)
		return false
	}
	return c.Take(object.CopyGrowth(cp))
}

// TakeShard is Take for a shard. Like a copy, it leaves granted space and the ranks' reserve alone.
// The shard of a client's write frees no replicas, so it stops at the full ratio.
func (t *Tracker) TakeShard(n uint64, forClient bool) bool {
	total, used := t.Refresh()
	limit := dataLimit(total)
	if forClient {
		limit = total / 100 * fullPct
	}
	return (total == 0 || used+t.reserved.bytes+n <= limit) && t.Take(n)
}

// Clear forgets what did not fit.
func (c *Claim) Clear() { c.short = 0 }

// Refused reports whether the last request did not fit.
func (c *Claim) Refused() bool { return c.short > 0 }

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
