package clustermap

import (
	"cmp"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/wire"
)

// fullShare is the share of an OSD's size beyond which it refuses new data.
const fullShare = 0.95

// PoolSpace is the space of a pool, in bytes before replication. An OSD gets a fixed share of what
// is written to the pool, so the OSD that fills first sets the limit, however empty the others are.
type PoolSpace struct {
	Used    uint64     // on the pool's OSDs, by all pools
	Avail   uint64     // can be written before Limit is full
	Reserve uint64     // free beyond that, but kept for recovery and deletion
	Limit   wire.OSDID // fills first; NoOSD if the pool has no PGs
}

// Space returns the space of a pool, from the usage that the map records.
func (m *OSDMap) Space(pool uint32) PoolSpace {
	s := PoolSpace{Limit: wire.NoOSD}
	avail, free := math.Inf(1), math.Inf(1)
	var used, replicas float64
	for _, share := range m.sharesOf(pool) {
		o := m.OSDs[share.osd]
		if o.Total == 0 {
			continue
		}
		total, taken := float64(o.Total), float64(min(o.Used, o.Total))
		used, replicas = used+taken, replicas+share.part
		free = min(free, (total-taken)/share.part)
		if room := (fullShare*total - taken) / share.part; room < avail {
			avail, s.Limit = room, share.osd
		}
	}
	if s.Limit == wire.NoOSD {
		return s
	}
	if !m.Full {
		s.Avail = uint64(max(avail, 0))
	}
	s.Used, s.Reserve = uint64(used/replicas), uint64(free)-s.Avail
	return s
}

// ShardRoom is how many bytes of a pool's data can still be encoded before a holder of its shards is
// so full that encoding stops. It reports false if the pool encodes nothing, or no holder has a size.
func (m *OSDMap) ShardRoom(pool uint32) (bytes uint64, limited bool) {
	p := m.Pools[pool]
	if !p.Coding.On() {
		return 0, false
	}
	parts := map[wire.OSDID]float64{}
	for num := range p.PGNum {
		for _, id := range m.Holders(wire.PGID{Pool: pool, Num: num}) {
			parts[id] += hashShare(num, p.PGNum) / float64(p.Coding.K)
		}
	}
	room := math.Inf(1)
	for id, part := range parts {
		if o := m.OSDs[id]; o.Total > 0 {
			room = min(room, (float64(o.Total)*wire.BackgroundFillPct/100-float64(o.Used))/part)
		}
	}
	if math.IsInf(room, 1) {
		return 0, false
	}
	return uint64(max(room, 0)), true
}

// osdShare is the part of a pool's objects of which an OSD has a replica.
type osdShare struct {
	osd  wire.OSDID
	part float64
}

// shareCache spares each statfs a walk over all PGs.
type shareCache struct {
	once  sync.Once
	pools map[uint32][]osdShare
}

func (m *OSDMap) sharesOf(pool uint32) []osdShare {
	c := cmp.Or(m.shares, &shareCache{})
	c.once.Do(func() {
		c.pools = map[uint32][]osdShare{}
		for id, p := range m.Pools {
			c.pools[id] = m.countShares(p)
		}
	})
	return c.pools[pool]
}

func (m *OSDMap) countShares(pool Pool) (shares []osdShare) {
	parts := map[wire.OSDID]float64{}
	for num := range pool.PGNum {
		for _, mb := range m.PGs[wire.PGID{Pool: pool.ID, Num: num}].InSync {
			parts[mb.ID] += hashShare(num, pool.PGNum)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(parts)) {
		shares = append(shares, osdShare{id, parts[id]})
	}
	return shares
}

// hashShare is the part of all names that belongs to PG num of n. Unless n is a power of two, the
// PGs that have not split yet are twice as large as the others.
func hashShare(num, n uint32) float64 {
	slots := uint32(1) << bits.Len32(n-1)
	if half := slots / 2; num < half && num+half >= n {
		return 2 / float64(slots)
	}
	return 1 / float64(slots)
}
