package namespace

import (
	"maps"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// maxArrivals limits the recorded inodes. Beyond it, all of the rank's files count as arriving.
const maxArrivals = 4096

// Arrivals knows which files have come with a recent import. Clients may have those open, and may not
// have told this rank yet. Nothing is stored: after a restart, all files count as arriving.
type Arrivals struct {
	roots       map[wire.Ino]int64 // the deadline for an inode and all below it
	allUntil    int64
	latestUntil int64 // of roots
}

// Add records an imported root. With nil, it applies to all files. It also does for a fragment, whose
// entries move to other fragments unnoticed.
func (a *Arrivals) Add(root *cache.Inode, now, until int64) {
	if len(a.roots) >= maxArrivals && now >= a.allUntil {
		maps.DeleteFunc(a.roots, func(_ wire.Ino, deadline int64) bool { return now >= deadline })
	}
	if root == nil || root.IsFrag() || len(a.roots) >= maxArrivals {
		a.allUntil = max(a.allUntil, until)
		return
	}
	if now >= a.latestUntil {
		a.roots = map[wire.Ino]int64{}
	}
	a.roots[root.Ino()] = max(a.roots[root.Ino()], until)
	a.latestUntil = max(a.latestUntil, until)
}

// Has reports whether a file may have come with a recent import.
func (a *Arrivals) Has(in *cache.Inode, now int64) bool {
	return now < a.allUntil || now < a.deadline(in, now)
}

// leaving precedes the removal of a dentry. The inode that it embeds takes its deadline along.
func (a *Arrivals) leaving(dn *cache.Dentry, now int64) {
	if in := dn.Inode(); in != nil && in.Primary() == dn {
		if until := a.deadline(in, now); now < until {
			a.Add(in, now, until)
		}
	}
}

// deadline returns the latest one of an inode and its ancestors.
func (a *Arrivals) deadline(in *cache.Inode, now int64) (until int64) {
	if now >= a.latestUntil {
		return 0
	}
	for ; in != nil && in.Ino() >= wire.FirstFreeIno; in = in.Parent() {
		until = max(until, a.roots[in.Ino()])
	}
	if in == nil { // an ancestor is not cached
		return a.latestUntil
	}
	return until
}
