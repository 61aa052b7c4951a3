package cover

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// linkedInodes knows which snapshots the links directories must keep. Those have inodes from all over
// the tree, so a snapshot counts only once an inode that it covers has changed there.
type linkedInodes struct {
	newest map[wire.Ino]wire.SnapID
	// replayed is the last snapshot before the rank started. The journal does not tell which snapshots
	// covered the inodes that it removes.
	replayed wire.SnapID
}

func (l *linkedInodes) need(dir wire.Ino, id wire.SnapID) {
	if l.newest == nil {
		l.newest = map[wire.Ino]wire.SnapID{}
	}
	l.newest[dir] = max(l.newest[dir], id)
}

// Replaying precedes the replay of the journal, and follows the read of the table.
func (c *Cover) Replaying() { c.links.replayed = c.Table.Last }

// Storing precedes the write of a dentry in a links directory.
func (c *Cover) Storing(dn *cache.Dentry) {
	switch dir := dn.Dir().Inode().Ino(); {
	case c.unused():
	case dn.IsNull(): // Unbinding has seen its inode, unless the journal was replayed since
		c.links.need(dir, c.links.replayed)
	default:
		c.links.need(dir, c.Keep(dn.Inode()).Newest())
	}
}

// keepLinks names no roots, because the newest layer takes the old values of all keys.
func (c *Cover) keepLinks(dir wire.Ino) *wire.Keep {
	if id := c.Table.Newest(0, c.links.newest[dir]); id != 0 {
		return &wire.Keep{ID: id}
	}
	return nil
}
