package clustermap

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of an erasure-coding profile.
const (
	MinDataShards   = 2
	MaxDataShards   = 16
	MaxParityShards = 4
)

// Coding says how a pool's data at rest is erasure-coded (docs/internals/erasure.md).
type Coding struct {
	_msgpack struct{} `msgpack:",as_array"`
	// K and M count the data and parity shards. They are zero until a profile is set.
	K, M int
	// Off says that objects are to be decoded. The profile still places the shards that are left.
	Off bool
	// Class is that of the devices for shards. If it is empty, they are those of the replicas.
	Class string
	// Domain is the pool's failure domain when the profile was set. Shards follow the pool to a
	// wider one only if the profile fits there.
	Domain crush.Type

	Compression Compression `wire:"optional,4" json:",omitempty"`
}

// Used reports whether the pool may have coded objects. That never ends.
func (c Coding) Used() bool { return c.K > 0 }

// On reports whether data at rest is to be encoded.
func (c Coding) On() bool { return c.K > 0 && !c.Off }

// Profile returns "4+2", or "off".
func (c Coding) Profile() string {
	if !c.On() {
		return "off"
	}
	return fmt.Sprintf("%d+%d", c.K, c.M)
}

// Valid reports whether the profile is within the limits.
func (c Coding) Valid() bool {
	return (c.K >= MinDataShards || c.Copies()) && c.K <= MaxDataShards && c.M >= 1 && c.M <= MaxParityShards &&
		len(c.Class) <= maxString && c.Domain < crush.Root && c.Compression <= CompressionOff
}

// UsesCoding reports whether some pool may have coded objects.
func (m *OSDMap) UsesCoding() bool {
	for _, p := range m.Pools {
		if p.Coding.Used() {
			return true
		}
	}
	return false
}

func (m *OSDMap) mentionsCoding() bool {
	for _, p := range m.Pools {
		if p.Coding != (Coding{}) {
			return true
		}
	}
	return false
}

// ShardLayout is how the shards of a pool are spread.
type ShardLayout struct {
	Class     string
	Domain    crush.Type
	PerDomain int // the most shards of one object in one failure domain; at most M
	Places    int // for the shards of one object; fewer than K+M if the profile does not fit

	domains map[int32]int32
	devices []crush.Device // with their reweights applied
}

// DomainOf returns the bucket of an OSD. One outside all buckets is its own domain.
func (l *ShardLayout) DomainOf(id wire.OSDID) int32 {
	if domain, ok := l.domains[int32(id)]; ok {
		return domain
	}
	return int32(id)
}

// shardRule is all that a layout depends on, besides the devices.
type shardRule struct {
	coding Coding
	rule   string
}

type shardChoice struct {
	shardRule
	pg wire.PGID
}

// ShardLayout returns the layout of a pool. It must not be changed.
func (m *OSDMap) ShardLayout(pool uint32) *ShardLayout {
	p, key := m.placement(), shardRule{m.Pools[pool].Coding, m.Pools[pool].Rule}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.layouts[key] == nil {
		p.layouts[key] = m.widestLayout(key.coding, m.RuleOf(pool))
	}
	return p.layouts[key]
}

func (m *OSDMap) widestLayout(c Coding, rule crush.Rule) *ShardLayout {
	class := c.Class
	if class == "" {
		class = rule.Class()
	}
	for domain := rule.Domain(); ; domain-- {
		if l := m.layoutIn(c, class, domain); l.Places == c.K+c.M || domain <= c.Domain {
			return l
		}
	}
}

// layoutIn puts as few shards as possible into each domain.
func (m *OSDMap) layoutIn(c Coding, class string, domain crush.Type) *ShardLayout {
	l := &ShardLayout{Class: class, Domain: domain, domains: m.Crush.Domains(domain)}
	sizes := map[int32]int{}
	for _, d := range m.DataDevices(class) {
		if bucket, ok := l.domains[d.ID]; ok {
			d.Weight = uint32(max(uint64(d.Weight)*uint64(m.OSDs[wire.OSDID(d.ID)].Reweight)/crush.One, 1))
			l.devices = append(l.devices, d)
			sizes[bucket]++
		}
	}
	for l.PerDomain < c.M && l.Places < c.K+c.M {
		l.PerDomain++
		for _, size := range sizes {
			if size >= l.PerDomain {
				l.Places++
			}
		}
	}
	l.Places = min(l.Places, c.K+c.M)
	return l
}

// Holders lists the OSDs that should hold the shards of a PG's objects, in no particular order.
// Those that are down for the moment are included.
func (m *OSDMap) Holders(pg wire.PGID) []wire.OSDID {
	l, p, pool := m.ShardLayout(pg.Pool), m.placement(), m.Pools[pg.Pool]
	key := shardChoice{shardRule{pool.Coding, pool.Rule}, pg}
	p.mu.Lock()
	defer p.mu.Unlock()
	holders, known := p.holders[key]
	if !known {
		taken := map[int32]int{}
		for _, id := range crush.Ranked(PlaceX(pg), l.devices) {
			if domain := l.domains[id]; len(holders) < l.Places && taken[domain] < l.PerDomain {
				holders = append(holders, wire.OSDID(id))
				taken[domain]++
			}
		}
		p.holders[key] = holders
	}
	return slices.Clone(holders)
}

// poolFor returns a pool as a peer of the given level can decode it.
func poolFor(p Pool, level wire.Level) Pool {
	if level < wire.Level4 {
		p.Coding = p.Coding.withoutCompression()
	}
	if level < wire.Level3 {
		p.Coding = Coding{}
	}
	return p
}
