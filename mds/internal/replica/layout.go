package replica

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// Nearest returns the value of a policy xattr at the first directory from dir upwards that has it.
// Where a replica is not readable, it goes by its last value. gap is the first ancestor that is
// worth waiting for: one that is unknown, or that an active rank is changing.
func (a *Ancestors) Nearest(dir *cache.Inode, xattr string) (val []byte, gap wire.Ino) {
	for d, remote := LocalDir(dir), 0; d.ino != 0 && remote < MaxDepth; {
		if val = d.Xattr(xattr); val != nil {
			break
		}
		var known bool
		if d, known = a.Parent(d); d.local != nil && !known { // a stub
			d, known = a.Find(d.ino)
		}
		if d.local == nil || a.p.Subtrees.Get(d.ino) != nil {
			remote++
		}
		if known {
			continue
		}
		r := a.p.replicas[d.ino]
		if r == nil || r.value.Policy == nil {
			return nil, d.ino
		}
		if d.value = r.value.Policy; gap == 0 && a.p.Env.PeerActive(r.auth) {
			gap = d.ino
		}
	}
	return val, gap
}

// Refresh asks for missing ancestors at once.
func (a *Ancestors) Refresh() { a.p.maintainIn(0) }
