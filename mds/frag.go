package mds

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
)

// fragHost implements dirfrag.Host.
type fragHost struct {
	*Rank
	*update.Journal
	*subtree.Table
}

func (r fragHost) Limits() dirfrag.Limits {
	return dirfrag.Limits{Split: r.cfg.DirSplit, Merge: r.cfg.DirMerge}
}

func (r fragHost) MustStaySplit(d *cache.Dir) bool {
	return r.MovesInPieces(d) || r.distributor.Running(d.Inode().Ino())
}

// RemoveFrags has them purged like any directory. A client that knows the number of one from when
// another rank had it gets ESTALE.
func (r fragHost) RemoveFrags(d *cache.Dir, frags ...*cache.Inode) {
	ent := r.updates.Begin()
	for _, in := range frags {
		r.names.Unlink(ent, in.Primary(), in)
		r.strays.Consider(in)
	}
	d.Header.Frags = uint32(len(d.Frags()))
	ent.AddHeader(d)
	r.updates.Submit(ent)
}

// runFrags continues splits and merges, also during client replay, whose requests may wait for one.
func (r *Rank) runFrags() {
	if r.frags.Idle() || !r.env.Active() && r.env.State != clustermap.RankClientReplay || r.log.Draining() || r.snaps.cut.Sealed() {
		return
	}
	moved := r.frags.MoveBatch(r.log.Durable(), r.log.Full())
	r.settle()
	if !moved && !r.log.Full() && r.env.Active() {
		r.frags.Reshape()
	}
}
