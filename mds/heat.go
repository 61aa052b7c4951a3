package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/wire"
)

// loadHost implements load.Host.
type loadHost struct{ *Rank }

func (r loadHost) HalfLifeNs() int64 { return r.cfg.BalanceNs }

func (r loadHost) Counter(dir wire.Ino) *load.Counter {
	if in := r.cache.Inode(dir); in != nil && in.Dir() != nil {
		return &in.Dir().Load
	}
	return nil
}

func (r loadHost) Parent(dir wire.Ino) wire.Ino {
	if in := r.cache.Inode(dir); in != nil && in.Parent() != nil {
		return in.Parent().Ino()
	}
	return 0
}

// warm notes what q cost. It runs at each request's end.
func (r *Rank) warm(q *request) {
	var d *cache.Dir
	switch {
	case q.dn != nil:
		d = q.dn.Dir()
	case q.in == nil:
	case q.in.Dir() != nil:
		d = q.in.Dir()
	case q.in.Primary() != nil:
		d = q.in.Primary().Dir()
	}
	cost := load.Request{Mutates: q.Op.Mutates(), Listed: q.listed, Client: q.sess.ID()}
	if d != nil {
		d = d.Whole() // of fragments nobody knows
		cost.Dir, cost.Counter = d.Inode().Ino(), &d.Load
	}
	r.heat.Add(r.env.Now, cost)
}
