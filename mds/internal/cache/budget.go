package cache

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// budget accounts for inodes, dentries, caps and leases at the sizes that Go's allocator uses.
// Messages and journal buffers are not counted: the daemon leaves headroom for them.
type budget struct {
	limit, used int64
	caps        int
	lru         chain.List[Inode, *Inode] // least recently used first
	loose       looseNames
	grown       int  // inodes added since the last Trim
	starved     bool // the last Trim could free nothing
	pause       int  // steps until Trim looks again
}

// Sizes on the heap. Map slots count as two thirds full.
var (
	inodeCost  = record.HeapSize[Inode]() + 17*3/2
	dentryCost = record.HeapSize[Dentry]() + 25*3/2 + 15
	dirCost    = record.HeapSize[Dir]() + 512 // the first nodes of its map and tree
	fileCost   = record.HeapSize[File]()
	capCost    = record.HeapSize[caps.Record]()
	leaseCost  = record.HeapSize[Lease]() + 8
)

func dentryBytes(name string) int64 { return dentryCost + record.ByteSize(len(name)) }

// CapBytes is the memory that a cap on a small file keeps in use.
func CapBytes() int64 { return inodeCost + dentryCost + capCost + 16 }

// LeaseBytes is the most that a lease and its dentry take.
func LeaseBytes() int64 { return leaseCost + dentryCost + wire.MaxName }

// ExtraBytes returns the accounted memory that the inode points to.
func (in *Inode) ExtraBytes() int32 { return in.extra }

// account updates the account after a change of in.
func (c *Cache) account(in *Inode) {
	n := in.Rec.HeapBytes()
	if in.dir != nil {
		n += dirCost + 2*record.ByteSize(len(in.dir.Header.Owners)) // with its recent changes
	}
	if in.file != nil {
		n += fileCost
	}
	c.used += n - int64(in.extra)
	in.extra = int32(n)
}

// SetLimit sets the budget in bytes.
func (c *Cache) SetLimit(bytes int64) { c.limit = bytes }

// Limit returns the budget.
func (c *Cache) Limit() int64 { return c.limit }

// Used returns the bytes in use.
func (c *Cache) Used() int64 { return c.used }

// NumCaps counts the caps of all clients.
func (c *Cache) NumCaps() int { return c.caps }

// Overflowing reports whether the cache is over its budget with nothing to trim.
func (c *Cache) Overflowing() bool { return c.starved && c.used > c.limit }

// Crowded reports whether requests that add to the cache should wait (4.8).
func (c *Cache) Crowded() bool {
	excess := c.used - c.limit
	return excess > c.limit/16 || c.starved && excess > c.limit/32
}

// ExcessCaps returns how many caps to recall: those beyond three quarters of the budget, or what
// overflows it. A sixteenth is added, so that they are not recalled one by one.
func (c *Cache) ExcessCaps() int {
	limit := c.limit
	over := int64(c.caps)*CapBytes() - limit*3/4
	if over > 0 {
		over += limit / 16
	}
	if c.Overflowing() {
		over = max(over, c.used-limit+limit/16)
	}
	return max(int(max(0, over)/CapBytes()), c.excessPinned())
}

// excessPinned applies the same rule to inodes of the cache's average size. Directories, with their
// names, and inodes with xattrs are several times larger than CapBytes.
func (c *Cache) excessPinned() int {
	limit := c.limit
	if c.used <= limit*3/4 {
		return 0
	}
	each := c.used / int64(len(c.inodes))
	over := int64(min(c.caps, len(c.inodes)-c.lru.Len()))*each - limit*3/4
	if over <= 0 {
		return 0
	}
	return int((over + limit/16) / each)
}

// Unpin undoes Inode.Pin.
func (c *Cache) Unpin(in *Inode) {
	in.pins--
	must.Holdf(in.pins >= 0, "%v: unpinned too often", in)
	if in.pins == 0 {
		c.Touch(in)
		c.host.Released(in)
	}
}

// Touch marks in as recently used. An inode with caps or cached children is not in the LRU; it
// returns when the last of them goes.
func (c *Cache) Touch(in *Inode) {
	if c.lru.Last() == in || in.dropped {
		return
	}
	c.unlist(in)
	if in.Caps.Len() > 0 || in.dir != nil && in.dir.resident > 0 {
		return
	}
	c.lru.Add(in)
}

// trimNext moves in to the old end of the LRU.
func (c *Cache) trimNext(in *Inode) {
	if in.dropped || in.Caps.Len() > 0 {
		return
	}
	c.unlist(in)
	c.lru.AddFirst(in)
}

func (c *Cache) unlist(in *Inode) {
	if in.Next() != nil || c.lru.Last() == in {
		c.lru.Remove(in)
	}
}

// trimFlushes is how many dirfrags are written at a time to make room. Every new directory needs a
// write of its own before it can leave the cache.
const trimFlushes = 32

// Trim drops unused inodes and loose names while the cache is nearly full: few enough to keep a step
// short, but more than were added. Unless urgent, it pauses after finding none.
func (c *Cache) Trim(urgent bool) {
	switch bound := c.limit - c.limit/32; {
	case c.used <= bound:
		c.starved = false
	case c.pause > 0 && !urgent:
		c.pause--
	default:
		c.trimTo(bound)
	}
	c.grown, c.loose.grown = 0, 0
}

func (c *Cache) trimTo(bound int64) {
	names := c.trimNames(c.limit/looseShare, bound)
	stuck := c.used > bound && !c.trimInodes(bound)
	if stuck {
		names = c.trimNames(0, c.limit) || names
	}
	if c.starved = stuck && !names; c.starved {
		c.pause = 16
	}
	if stuck || c.used > c.limit {
		// Nothing may be written during replay, and later writes would queue behind a flush.
		turn := c.env.Turn()
		for i := 0; c.log.Writable() && i < min(len(c.dirty), trimFlushes) && turn.Next(); i++ {
			c.Flush(c.dirty[i])
		}
	}
}

// trimInodes reports whether it has evicted any.
func (c *Cache) trimInodes(bound int64) bool {
	look := 64 + 2*c.grown
	before, end := c.env.Counts.Trimmed, c.env.StepWork()+look+env.TurnWork // a directory costs by its names
	for in := c.lru.First(); in != nil && c.used > bound && look > 0 && c.env.StepWork() < end; look-- {
		c.env.Work(1)
		next := in.Next()
		switch {
		case c.mayTrim(in):
			up := in.primary.dir
			c.trimInode(in)
			if up.resident == 0 && c.lru.First() == up.in {
				next = up.in
			}
		case in.Caps.Len() > 0 || in.Published || in.dir != nil && in.dir.resident > 0:
			c.unlist(in)
		default:
			c.Touch(in)
		}
		in = next
	}
	return c.env.Counts.Trimmed > before
}

// mayTrim reports whether in is clean, unused and without cached children.
func (c *Cache) mayTrim(in *Inode) bool {
	if in.dropped || in.pins != 0 || in.RstatDirty || in.stub || in.primary == nil || in.primary.dir.in == c.base || in.Held() || in.Busy() ||
		in.Purging || in.Rec.Nlink == 0 || c.host.Retains(in) || in.Stamp.Pos() > c.log.Durable() || in.primary.dirty || in.primary.pins != 0 {
		return false
	}
	for i := range in.Lock {
		if !in.Lock[i].Idle() {
			return false
		}
	}
	d := in.dir
	if d == nil {
		return true
	}
	if d.resident != 0 || d.held != 0 || d.dirty || d.fetching || d.fetchingHeader || d.flushing || len(d.waiters) != 0 || in.ContentsStamp.Pos() > c.log.Durable() {
		return false
	}
	c.env.Work(len(d.names))
	for _, dn := range d.names {
		if dn.idle && dn.IsNull() || c.inUse(dn) {
			return false
		}
	}
	return true
}

// Evict drops an inode if it is clean and unused, and reports whether it did.
func (c *Cache) Evict(in *Inode) bool {
	if !c.mayTrim(in) {
		return false
	}
	c.trimInode(in)
	return true
}

// trimInode leaves the primary dentry bare if that keeps its dirfrag complete, or if it is in use. A
// replay needs the inode of every primary dentry, and has no complete dirfrag.
func (c *Cache) trimInode(in *Inode) {
	dn, parent := in.primary, in.primary.dir
	c.env.Counts.Trimmed++
	dn.in = nil
	c.Forget(in)
	if !parent.complete && (!c.log.Writable() || c.mayDrop(dn)) {
		c.evictName(dn)
	} else {
		c.noteIdle(dn)
	}
	if parent.resident--; parent.resident == 0 {
		c.trimNext(parent.in) // only loose names are left, which go with it
	}
}
