package mon

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

const (
	classSSD      = "ssd"
	maxClassBytes = 64
)

var failureDomains = map[string]crush.Type{"host": crush.Host, "rack": crush.Rack, "zone": crush.Zone}

// currentPlacement returns a change that leaves a pool as it is.
func (s State) currentPlacement(pool clustermap.Pool) *PoolPlace {
	rule := s.OSD.RuleOf(pool.ID)
	return &PoolPlace{Name: pool.Name, Was: pool.Rule, HostChosen: HostChosen(pool),
		Placement: Placement{Class: rule.Class(), Domain: rule.Domain(), AutoDomain: s.policy().autoDomain(pool.ID)}}
}

// HostChosen reports whether an administrator chose hosts as the pool's failure domain.
func HostChosen(pool clustermap.Pool) bool {
	domain, _, _ := strings.Cut(pool.Rule, "-")
	return domain == ChosenHostRule
}

// finalSize is the number of replicas that a pool will have once enough servers have joined.
func (s State) finalSize(pool clustermap.Pool) int {
	if t := s.table(); t.Grow && pool.ID != 0 && pool.ID <= DataPool && !t.pinned(pool, "size") {
		return max(pool.Size, autoReplicas)
	}
	return pool.Size
}

// setDomain reads the value of failure_domain into c.
func (c *PoolPlace) setDomain(value string) error {
	domain, named := failureDomains[value]
	if !named && value != "auto" {
		return fmt.Errorf("failure_domain is host, rack, zone or auto, not %q", value)
	}
	c.Placement.Domain, c.Placement.AutoDomain, c.HostChosen = domain, !named, domain == crush.Host
	return nil
}

// setPlacement is `pool set NAME class|failure_domain VALUE`.
func (l *Leader) setPlacement(name, setting, value string) (Change, error) {
	m := l.state.OSD
	pool, ok := poolNamed(m, name)
	if !ok {
		return nil, refuse(ENOENT, "no pool %q", name)
	}
	c := l.state.currentPlacement(pool)
	p := &c.Placement
	switch {
	case setting == "failure_domain":
		if err := c.setDomain(value); err != nil {
			return nil, err
		}
	case value == "" || len(value) > maxClassBytes:
		return nil, fmt.Errorf("a class has a name of 1 to %d bytes, or is none", maxClassBytes)
	case value == "none":
		p.Class, c.SetsClass = "", true
	default:
		p.Class, c.SetsClass = value, true
	}
	if p.AutoDomain && (setting == "failure_domain" || p.Domain != crush.OSD) {
		p.Domain = m.WidestDomain(p.Class, l.state.finalSize(pool))
	}
	if err := enoughDomains(m, pool, *p); err != nil {
		return nil, err
	}
	if bytes, room := l.roomFor(pool, *p, l.set.FullPct); bytes > room {
		return nil, fmt.Errorf("pool %q holds %d MiB, and only %d MiB would fit there: add OSDs first", name, bytes>>20, room>>20)
	}
	if !pool.Coding.On() {
		return c, nil
	}
	next, err := l.state.Apply(c)
	if err != nil {
		return nil, err
	}
	return c, checkPlacesLeft(m, next.OSD)
}

// enoughDomains refuses a placement under which the pool's PGs would lack replicas.
func enoughDomains(m *clustermap.OSDMap, pool clustermap.Pool, p Placement) error {
	if n, _ := m.CountDomains(p.Class, p.Domain); n < pool.Size {
		return tooFewDomains(pool, p.Class, p.Domain, n)
	}
	return nil
}

func tooFewDomains(pool clustermap.Pool, class string, domain crush.Type, n int) error {
	of := ""
	if class != "" {
		of = fmt.Sprintf(" with an OSD of class %q", class)
	}
	return fmt.Errorf("pool %q: %d replicas need as many %vs%s, and there are %d: `capstan osd tree` shows them", pool.Name, pool.Size, domain, of, n)
}

// roomFor returns the bytes that a pool holds, as far as they were reported, and how many it could
// hold under p without filling an OSD beyond pct percent.
func (l *Leader) roomFor(pool clustermap.Pool, p Placement, pct uint64) (bytes, room uint64) {
	m := l.state.OSD
	own := map[wire.OSDID]uint64{}
	for num := range pool.PGNum {
		pg := wire.PGID{Pool: pool.ID, Num: num}
		size := l.pgStats[pg].Bytes
		bytes += size
		for _, mb := range m.PGs[pg].InSync {
			own[mb.ID] += size
		}
	}
	domains, free := m.Crush.Domains(p.Domain), map[int32]uint64{}
	for _, d := range m.DataDevices(p.Class) {
		o := m.OSDs[wire.OSDID(d.ID)]
		if domain, ok := domains[d.ID]; ok {
			limit, others := o.Total/100*pct, o.Used-min(o.Used, own[o.ID])
			free[domain] += limit - min(limit, others)
		}
	}
	return bytes, replicatedRoom(slices.Collect(maps.Values(free)), pool.Size)
}

// replicatedRoom is how many bytes fit if each needs a replica in n different domains.
func replicatedRoom(free []uint64, n int) uint64 {
	slices.SortFunc(free, func(a, b uint64) int { return cmp.Compare(b, a) })
	var sum uint64
	for _, f := range free {
		sum += f
	}
	for _, f := range free {
		if n == 1 || f <= sum/uint64(n) {
			break
		}
		sum, n = sum-f, n-1 // this domain has room for a replica of everything
	}
	return sum / uint64(n)
}

// decidePlacement moves pools to a wider failure domain, and the metadata to SSDs, where the policy
// allows it and the data fits. It never goes back: a failed rack must not weaken the placement.
func (l *Leader) decidePlacement() {
	if l.state.Policy == nil || l.isCold() || l.now < l.nextPlacement {
		return
	}
	l.nextPlacement = l.now + second
	for _, id := range sortedKeys(l.state.OSD.Pools) {
		pool := l.state.OSD.Pools[id]
		c := l.state.betterPlacement(pool)
		if c == nil || !l.sizesKnown(pool) {
			continue
		}
		if bytes, room := l.roomFor(pool, c.Placement, l.set.NearFullPct); bytes <= room {
			l.decideOnce("place "+pool.Name, c)
		}
	}
}

// betterPlacement returns nil if the policy leaves nothing to improve.
func (s State) betterPlacement(pool clustermap.Pool) *PoolPlace {
	m, c, size := s.OSD, s.currentPlacement(pool), s.finalSize(pool)
	p, was := &c.Placement, c.Placement
	if p.Domain == crush.OSD {
		// decideSpread takes care of the pools without a class.
		if hosts, _ := m.CountDomains(p.Class, crush.Host); p.Class == "" || hosts < max(2, pool.MinSize) {
			return nil
		}
		p.Domain = crush.Host
	}
	if p.AutoDomain {
		p.Domain = max(p.Domain, m.WidestDomain(p.Class, size))
	}
	if pool.ID == MetaPool && s.policy().AutoClass && len(m.DataDevices(classSSD)) < len(m.DataDevices("")) {
		if n, _ := m.CountDomains(classSSD, p.Domain); n >= max(size, autoReplicas) {
			p.Class, c.SetsClass = classSSD, true
		}
	}
	if *p == was {
		return nil
	}
	c.Automatic = true
	return c
}

// sizesKnown reports whether this leader has a report about each existing PG of a pool.
func (l *Leader) sizesKnown(pool clustermap.Pool) bool {
	for num := range pool.PGNum {
		pg := wire.PGID{Pool: pool.ID, Num: num}
		_, exists := l.state.OSD.PGs[pg]
		if _, reported := l.pgStats[pg]; exists && !reported {
			return false
		}
	}
	return true
}
