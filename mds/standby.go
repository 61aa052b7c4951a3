package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/standby"
	"github.com/capstan-fs/capstan/wire"
)

// Standby follows the journal of a rank that another daemon holds. Its shell sends the read from
// Next and passes the answer to Done, with a pause whenever it has caught up.
type Standby struct{ follower *standby.Follower }

// NewStandby uses Rank, MetaPool and CacheBytes of cfg.
func NewStandby(cfg Config) *Standby {
	cfg.fill()
	return &Standby{standby.New(cache.Config{Rank: cfg.Rank, Pool: cfg.MetaPool}, cfg.CacheBytes)}
}

// Next returns the next read. It is the same until Done, so a read may be abandoned.
func (s *Standby) Next() (wire.ObjectID, []wire.ObjOp) { return s.follower.Next() }

// Done takes its answer. After an error the standby starts over with an empty cache.
func (s *Standby) Done(errno uint32, res []wire.ObjResult) (caughtUp bool, err error) {
	return s.follower.Done(errno, res)
}

// Inodes counts the cached inodes.
func (s *Standby) Inodes() int { return s.follower.Inodes() }

// Overtaken counts how often the standby has lost its cache because it was too slow.
func (s *Standby) Overtaken() int { return s.follower.Overtaken() }

// Promote is New for the followed rank, and ends the standby. Before it, reads that carry the
// barrier of cfg must have caught up.
func (s *Standby) Promote(cfg Config) *Rank { return newRank(cfg, s.follower.Handover()) }

// UseSnapshotTable gives a new rank the table that its daemon has followed as a standby. It must come before
// the first event.
func (r *Rank) UseSnapshotTable(t *snaptable.Table) { r.snaps.adopt(t) }
