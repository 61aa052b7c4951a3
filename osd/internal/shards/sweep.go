package shards

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// After a sweep, a holder rests in proportion to the batches that it has read.
const (
	restPerBatchNs = 5e9
	maxRestNs      = 24 * 3600e9
)

// sweeper finds the shards whose deletion was lost or never sent, as after a crash during encoding.
// It shows all shards to their primaries, one batch in each tick. Only a primary can tell garbage.
type sweeper struct {
	pools   []uint32 // with shards here
	left    []uint32 // of this sweep
	cursor  string   // in left[0]
	reading bool
	batches int64 // of this sweep
	nextAt  int64
}

func (s *sweeper) add(pool uint32) {
	if !slices.Contains(s.pools, pool) {
		s.pools = append(s.pools, pool)
	}
}

// Load says that the store has the hidden PG of a pool.
func (h *Holder) Load(pool uint32) { h.sweeper.add(pool) }

// Gone counts the shards of removed pools that are left here.
func (h *Holder) Gone() (n int) {
	for _, pool := range h.sweeper.pools {
		if h.env.Map.PoolGone(pool) {
			n += h.Store.Count(PG(pool))
		}
	}
	return n
}

func (h *Holder) hasRoomToSweep() bool { return h.background.requests < maxRequests/4 }

// Tick continues the sweep.
func (h *Holder) Tick() {
	s := &h.sweeper
	if len(s.pools) == 0 || s.reading || !h.maySweep() {
		return
	}
	if len(s.left) == 0 {
		if h.env.Now < s.nextAt && !slices.ContainsFunc(s.pools, h.env.Map.PoolGone) {
			return
		}
		s.left, s.batches = slices.Clone(s.pools), 0
	}
	s.reading = true
	s.batches++
	pool, after := s.left[0], s.cursor
	var batch []wire.ObjVersion
	h.lane.Read(sched.Deletion, func() {
		h.Store.PrefetchList(PG(pool), after, wire.MaxShardRefs)
		batch = h.Store.ListObjects(PG(pool), after, wire.MaxShardRefs)
	}, func() {
		if h.env.Map.PoolGone(pool) {
			h.discard(pool, batch)
		} else {
			h.query(pool, batch)
		}
		s.reading = false
		if len(batch) == wire.MaxShardRefs {
			s.cursor = batch[len(batch)-1].Name
			return
		}
		s.left, s.cursor = s.left[1:], ""
		s.nextAt = h.env.Now + min(s.batches*restPerBatchNs, maxRestNs)
	})
}

// discard deletes the shards of a removed pool, and at last its hidden PG.
func (h *Holder) discard(pool uint32, batch []wire.ObjVersion) {
	if h.Store.Count(PG(pool)) == 0 {
		h.sweeper.pools = slices.DeleteFunc(h.sweeper.pools, func(id uint32) bool { return id == pool })
		h.submit(pool, nil)
		return
	}
	names := make([]string, len(batch))
	for i, o := range batch {
		names[i] = o.Name
	}
	h.remove(pool, names)
}

func (h *Holder) query(pool uint32, batch []wire.ObjVersion) {
	m, byPG := h.env.Map, map[wire.PGID][]wire.ShardRef{}
	for _, o := range batch {
		if ref, ok := ParseName(o.Name); ok {
			pg := m.PGOf(wire.ObjectID{Pool: pool, Name: ref.Object})
			byPG[pg] = append(byPG[pg], ref)
		}
	}
	for _, pg := range slices.SortedFunc(maps.Keys(byPG), clustermap.ComparePG) {
		if cfg, ok := m.PGs[pg]; ok {
			h.env.Out.Send(cfg.Primary, &wire.ShardQuery{PG: pg, Shards: byPG[pg]})
		}
	}
}
