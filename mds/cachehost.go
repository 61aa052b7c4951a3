package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// cacheHost implements cache.Host.
type cacheHost struct{ *Rank }

func (r cacheHost) Fetched(d *cache.Dir)     { r.frags.Consider(d) }
func (r cacheHost) Released(in *cache.Inode) { r.strays.Consider(in) }
func (r cacheHost) EndLease(l *cache.Lease)  { r.leases.Drop(l) }

func (r cacheHost) Added(in *cache.Inode) {
	r.placer.NoteXattrs(in)
	r.mover.Found(in)
}

func (r cacheHost) Dropped(ino wire.Ino) {
	r.subtrees.Shortcuts.Dropped(ino)
	r.replicas.Dropped(ino)
	r.watches.Dropped(ino)
}

func (r cacheHost) HeaderLoaded(d *cache.Dir) {
	if r.env.Active() {
		r.stats.MarkIfStale(d.Inode())
	}
}

func (r cacheHost) Retains(in *cache.Inode) bool {
	return r.replicas.Retains(in.Ino()) || r.subtrees.Retains(in)
}

func (r cacheHost) WatchLoner(in *cache.Inode, at int64) { r.caps.WatchLoner(in, at) }

func (r cacheHost) Loaded(in *cache.Inode) {
	r.placer.Loaded(in)
	r.quotas.Census.Watch(in)
	r.caps.Sizes.Loaded(in)
}
