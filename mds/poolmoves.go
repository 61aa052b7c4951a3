package mds

import (
	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/mds/internal/mover"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initPoolMoves() {
	uncharged := r.store.WithKeep(layers.Uncharged)
	r.mover = mover.New(mover.Deps{Tree: r.names, Strays: r.strays, Sessions: r.sessions, Caps: r.caps,
		Layouts: r.ops.Layouts, Data: purge.IO{Store: uncharged, Env: &r.env}, Barrier: r.store.Barrier,
		Fence: sessionHost{r}.Blocklist})
	r.requests.Register(wire.OpPoolMove, r.mover)
}

// OtherPoolOf returns the pool in which a stored file may have objects besides its own, because it is being
// moved to or from there. It returns 0 if there is none.
func OtherPoolOf(in *InodeRecord) uint32 {
	move, _ := record.DecodeMove(in.Xattrs)
	return move.Pool
}
