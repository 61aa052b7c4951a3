package rebalance

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// missMeter finds out whether a rank's cache is too small.
type missMeter struct {
	reads, requests uint64 // at the last interval
	missing         bool
	lately          int // intervals for which that still counts for Missing
}

// note takes the counts of an interval. A cache is too small if it is full, and one request in twenty
// reads from the OSDs.
func (m *missMeter) note(e *env.Env, c *cache.Cache) {
	const fewReads = 4
	reads := e.Counts.Fetches + e.Counts.NameReads
	misses := reads - m.reads
	m.missing = c.Used() > c.Limit()/8*7 && misses > fewReads && 20*misses > e.Counts.Requests-m.requests
	m.lately = max(m.lately-1, 0)
	if m.missing {
		m.lately = 10
	}
	m.reads, m.requests = reads, e.Counts.Requests
}

// capacity estimates how many inodes the cache can hold.
func capacity(c *cache.Cache) uint64 { return uint64(c.Limit() / cache.CapBytes()) }

// Missing reports whether the cache was too small in one of the last intervals.
func (d *Driver) Missing() bool { return d.misses.lately > 0 }

// warmMoved has ranks cache what they were given for that purpose. Otherwise each file would cost one more
// miss. A rank that has not got the directory ignores it.
func (d *Driver) warmMoved() {
	d.cold = slices.DeleteFunc(d.cold, func(m balancer.Move) bool {
		if m.End != "" {
			d.send(m.To, &wire.MoveDir{Ino: m.Ino, To: m.To, Warm: true})
		}
		return m.End != ""
	})
}

// warm reads the directories of a subtree one at a time, while the cache has room.
func (d *Driver) warm(root *cache.Inode) {
	if root == nil || !root.IsDir() {
		return
	}
	unread := []*cache.Inode{root}
	var job env.Job
	job = func(turn env.Turn) (done bool) {
		for ; len(unread) > 0 && d.Env.Active() && d.Cache.Used() < d.Cache.Limit()/4*3; unread = unread[1:] {
			if !turn.Next() {
				return false
			}
			in := unread[0]
			if in.Dropped() || in.IsStray() || in.IsStub() || d.Subtrees.FrozenBy(in) != nil {
				continue
			}
			dir := d.Cache.DirOf(in)
			if !dir.Complete() {
				d.Cache.WhenComplete(dir, func() { d.Env.Later(job) })
				return true
			}
			d.Env.Work(dir.Len())
			for dn := range dir.Ascend {
				if child := dn.Inode(); child != nil && child.IsDir() && child.Primary() == dn {
					unread = append(unread, child)
				}
			}
		}
		return true
	}
	d.Env.Do(job)
}
