package mon

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
)

// What the pools of a cluster made by `capstan init` grow to.
const (
	autoReplicas  = 3
	dataPerMetaPG = 4

	// With three replicas and the metadata pool, an OSD gets 70 to 140 PGs.
	dataPGsPerOSD = 38
	maxAutoPGs    = 1 << 16

	// Those of 0.2.0 apply until the upgrade is finalized.
	oldDataPGsPerOSD = 16
	oldMaxAutoPGs    = 2048
)

// DataPGsFor is the number of PGs that suits a data pool on so many OSDs.
func DataPGsFor(osds int) uint32 { return powerOfTwoUpTo(min(osds*dataPGsPerOSD, maxAutoPGs)) }

func powerOfTwoUpTo(n int) uint32 { return 1 << (bits.Len(uint(max(n, 1))) - 1) }

// pin records that an administrator chose a pool's setting, so that it stops growing.
func (e *edit) pin(pool clustermap.Pool, setting string) {
	if t := e.old.table(); t.Grow && pool.ID <= DataPool && !t.pinned(pool, setting) {
		t := e.serverTable()
		t.Pinned = append(t.Pinned, pool.Name+"/"+setting)
	}
}

func (t ServerTable) pinned(pool clustermap.Pool, setting string) bool {
	return slices.Contains(t.Pinned, pool.Name+"/"+setting)
}

// PoolGrow raises those of a pool's settings that no administrator has set. It lowers none.
type PoolGrow struct {
	_msgpack      struct{} `msgpack:",as_array"`
	Pool          uint32
	Size, MinSize int
	PGNum         uint32
}

func (c *PoolGrow) String() string {
	return fmt.Sprintf("grow pool %d to size %d, min_size %d, %d pgs", c.Pool, c.Size, c.MinSize, c.PGNum)
}

func (c *PoolGrow) apply(e *edit) error {
	if p, ok := e.old.OSD.Pools[c.Pool]; ok && c.grown(e.old) != p {
		e.setPool(c.grown(e.old))
	}
	return nil
}

func (c *PoolGrow) grown(s State) clustermap.Pool {
	p, t := s.OSD.Pools[c.Pool], s.table()
	if !t.pinned(p, "size") {
		p.Size = max(p.Size, c.Size)
	}
	if p.Coding.On() && p.Coding.Copies() { // see fitCopies
		p.Coding.M = min(p.Size-1, clustermap.MaxParityShards)
	}
	if !t.pinned(p, "min_size") && c.MinSize < p.Size {
		p.MinSize = max(p.MinSize, c.MinSize)
	}
	if !t.pinned(p, "pg_num") && c.PGNum > max(p.PGNum, p.PGTarget) {
		p.PGTarget = c.PGNum
	}
	return p
}

// decideGrowth gives the file system's pools a replica for each host, up to three, and PGs in
// proportion to the OSDs.
func (l *Leader) decideGrowth() {
	if !l.state.table().Grow {
		return
	}
	m := l.state.OSD
	osds, hosts := countPlaces(m, takesData)
	if osds == 0 {
		return
	}
	pgs := DataPGsFor(osds)
	if !l.state.finalized() {
		pgs = powerOfTwoUpTo(min(osds*oldDataPGsPerOSD, oldMaxAutoPGs))
	}
	for _, c := range []*PoolGrow{{Pool: MetaPool, PGNum: pgs / dataPerMetaPG}, {Pool: DataPool, PGNum: pgs}} {
		c.Size = min(hosts, autoReplicas)
		c.MinSize = autoReplicas - 1
		if c.grown(l.state).MinSize != m.Pools[c.Pool].MinSize {
			c.MinSize = fewestInSync(m, c.Pool, c.MinSize) // more would block writes during the copy
		} else {
			c.MinSize = 0
		}
		if c.grown(l.state) != m.Pools[c.Pool] {
			l.decideOnce(fmt.Sprintf("grow pool %d", c.Pool), c)
		}
	}
}

// fewestInSync is the size of the pool's smallest in-sync set, or limit if that is less.
func fewestInSync(m *clustermap.OSDMap, pool uint32, limit int) int {
	for pg, cfg := range m.PGs {
		if pg.Pool == pool {
			limit = min(limit, len(cfg.InSync))
		}
	}
	return limit
}
