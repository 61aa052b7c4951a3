package cache

import "github.com/capstan-fs/capstan/internal/base/chain"

// looseNames are the dentries that embed no cached inode: bare, remote and null ones. They are
// evicted one by one, which leaves their dirfrag incomplete.
type looseNames struct {
	lru   chain.List[Dentry, *Dentry] // least recently used first
	bytes int64
	grown int // added since the last Trim
}

// looseShare is the part of a full cache that they may take. A listing needs those of a whole dirfrag.
const looseShare = 4

func (l *looseNames) touch(dn *Dentry) {
	l.remove(dn)
	l.lru.Add(dn)
	l.bytes += dentryBytes(dn.name)
	dn.listed = true
}

func (l *looseNames) remove(dn *Dentry) {
	if dn.listed {
		l.lru.Remove(dn)
		l.bytes -= dentryBytes(dn.name)
		dn.listed = false
	}
}

// noteIdle has DropIdle look at a dentry that was just used, or may no longer be in use.
func (c *Cache) noteIdle(dn *Dentry) {
	if !dn.idle && !dn.embedsInode() {
		dn.idle = true
		c.idle = append(c.idle, dn)
	}
}

// DropIdle ends a step. It drops the unused null dentries of complete dirfrags, and marks other
// loose names as recently used. In an incomplete dirfrag, a null dentry saves the create that
// follows a lookup from reading the name again.
func (c *Cache) DropIdle() {
	c.env.Work(len(c.idle))
	for _, dn := range c.idle {
		dn.idle = false
		switch {
		case dn.dropped || dn.embedsInode() || dn.dirty:
		case dn.IsNull() && (dn.dir.complete || !c.log.Writable()):
			if c.mayDrop(dn) {
				c.dropDentry(dn)
			}
		case dn.IsNull() || !dn.IsFrag() && !dn.IsForeignDir(): // the others say where subtrees begin
			c.loose.touch(dn)
			c.loose.grown++
		}
	}
	clear(c.idle)
	c.idle = c.idle[:0]
	c.shrinkDirs()
}

// inUse reports whether a request, a lease or an update that is not durable (ES2) needs dn.
func (c *Cache) inUse(dn *Dentry) bool {
	return dn.pins > 0 || len(dn.leases) > 0 || !dn.Lock[0].Idle() || dn.Stamp.Pos() > c.log.Durable()
}

// mayDrop reports whether a loose name can leave the cache now.
func (c *Cache) mayDrop(dn *Dentry) bool {
	d := dn.dir
	switch {
	case dn.dirty || d.fetching || d.kept[dn.name] != nil || c.inUse(dn):
		return false
	case dn.IsNull():
		return true
	case d.Fragmented() || dn.IsFrag() || dn.IsForeignDir():
		return false
	}
	// A pin or an export keeps a complete dirfrag complete.
	return !d.complete || d.in.IsSystem() || d.in.pins == 0 && !c.host.Retains(d.in)
}

// evictName drops a loose name.
func (c *Cache) evictName(dn *Dentry) {
	if !dn.IsNull() {
		dn.dir.complete = false
		c.detach(dn)
	}
	c.dropDentry(dn)
}

// trimNames evicts loose names until they take at most keep bytes or the cache at most bound. It
// reports whether it evicted any.
func (c *Cache) trimNames(keep, bound int64) (evicted bool) {
	look := min(64+2*c.loose.grown, c.loose.lru.Len())
	for ; look > 0 && c.loose.bytes > keep && c.used > bound; look-- {
		c.env.Work(1)
		switch dn := c.loose.lru.First(); {
		case c.mayDrop(dn):
			c.evictName(dn)
			evicted = true
		case dn.dirty || dn.pins > 0 || len(dn.leases) > 0: // it returns when that ends
			c.loose.remove(dn)
		default:
			c.loose.touch(dn)
		}
	}
	return evicted
}

func (c *Cache) dropDentry(dn *Dentry) {
	c.forgetName(dn.dir, dn.name)
	delete(c.partial, dn)
	c.loose.remove(dn)
	dn.dropped = true
	c.dentries--
	c.used -= dentryBytes(dn.name)
}
