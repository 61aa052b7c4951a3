package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/wire"
)

// loadHost implements load.Host.
type loadHost struct{ *Rank }

func (r loadHost) HalfLifeNs() int64 { return r.cfg.BalanceNs }

func (r loadHost) Counter(dir wire.Ino) *load.Counter {
	if in := r.inodes[dir]; in != nil && in.dir != nil {
		return &in.dir.heat
	}
	return nil
}

func (r loadHost) Parent(dir wire.Ino) wire.Ino {
	if in := r.inodes[dir]; in != nil && in.parent() != nil {
		return in.parent().ino()
	}
	return 0
}

// warm notes what q cost. It runs at each request's end.
func (r *Rank) warm(q *request) {
	var d *dir
	switch {
	case q.dn != nil:
		d = q.dn.dir
	case q.in == nil:
	case q.in.dir != nil:
		d = q.in.dir
	case q.in.home != nil:
		d = q.in.home.dir
	}
	cost := load.Request{Mutates: q.Op.Mutates(), Listed: q.listed, Client: q.sess.client()}
	if d != nil {
		d = d.whole() // of fragments nobody knows
		cost.Dir, cost.Counter = d.in.ino(), &d.heat
	}
	r.heat.Add(r.now, cost)
}
