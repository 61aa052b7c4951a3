package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// countPlaces counts the OSDs that match, and their hosts.
func countPlaces(m *clustermap.OSDMap, match func(clustermap.OSD) bool) (osds, hosts int) {
	for _, b := range m.Crush.Buckets {
		before := osds
		for _, item := range b.Items {
			if o, ok := m.OSDs[wire.OSDID(item)]; ok && match(o) {
				osds++
			}
		}
		if osds > before {
			hosts++
		}
	}
	return osds, hosts
}

func takesData(o clustermap.OSD) bool { return o.Up && o.In && o.Reweight > 0 }

// oneServerDown is the exception to rule M5: all OSDs that are down belong to one server. A PG
// then loses one member at most, however many disks that server has. The exception needs a server
// table, because a log without one may have been applied by monitors that do not know it.
func (s State) oneServerDown() bool {
	if s.Servers == nil {
		return false
	}
	_, down := countPlaces(s.OSD, func(o clustermap.OSD) bool { return o.In && !o.Up })
	_, all := countPlaces(s.OSD, func(o clustermap.OSD) bool { return o.In })
	return down == 1 && all > 1
}

// tooManyDown reports whether rule M5 forbids dropping members.
func (s State) tooManyDown() bool { return ManyDown(s.OSD) && !s.oneServerDown() && !s.oneDomainDown() }

// singleHostRule places replicas on different OSDs, whatever their hosts.
const singleHostRule = "single-host"

// PoolSpread switches a pool between the default rule and singleHostRule.
type PoolSpread struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Pool       uint32
	SingleHost bool
}

func (c *PoolSpread) String() string {
	return fmt.Sprintf("spread pool %d, single host: %v", c.Pool, c.SingleHost)
}

func (c *PoolSpread) apply(e *edit) error {
	p, ok := e.old.OSD.Pools[c.Pool]
	if !ok {
		return refuse(ENOENT, "no pool %d", c.Pool)
	}
	m := e.osdMap()
	p.Rule = RuleName
	if c.SingleHost {
		p.Rule = singleHostRule
		m.Crush = m.Crush.WithRule(crush.Replicated(singleHostRule, RootName, "", crush.OSD))
	}
	m.Pools[c.Pool] = p
	return nil
}

// decideSpread lets a new cluster whose OSDs were all started on one host keep its replicas there,
// where it would otherwise never get PGs. They spread once there are enough hosts to accept writes.
func (l *Leader) decideSpread() {
	m := l.state.OSD
	if l.state.table().Grow || l.now < l.nextSpread {
		return
	}
	osds, hosts := countPlaces(m, takesData)
	_, known := countPlaces(m, func(clustermap.OSD) bool { return true })
	for _, id := range sortedKeys(m.Pools) {
		p := m.Pools[id]
		_, made := m.PGs[wire.PGID{Pool: id}]
		gather := p.Rule == RuleName && !made && known == 1 && osds > 1
		if gather || p.Rule == singleHostRule && hosts >= max(2, p.MinSize) {
			l.decideOnce("spread "+p.Name, &PoolSpread{Pool: id, SingleHost: gather})
			l.nextSpread = l.now + 5*second // a quorum with an older monitor refuses it
		}
	}
}
