package mds

import (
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
