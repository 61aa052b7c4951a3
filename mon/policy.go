package mon

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
)

// Policy records which choices about placement are left to the monitors. A cluster that an older
// release created leaves them none, so that an upgrade moves no data.
type Policy struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Adaptive   bool     // the cluster was created with a policy, and new pools get AutoDomain
	AutoDomain []uint32 // pools that move to a wider failure domain once there is one
	AutoClass  bool     // the metadata moves to SSDs once there are enough

	AutoRanks bool `wire:"optional,5"` // the number of ranks follows the load
	AutoMDS   bool `wire:"optional,5"` // the monitors have set MDSPerServer, and may change it

	KeepsFormer bool `wire:"optional,7"` // see State.keepsFormer
}

func adaptivePolicy() *Policy {
	return &Policy{Adaptive: true, AutoDomain: []uint32{MetaPool, DataPool}, AutoClass: true}
}

// policy returns the policy for reading.
func (s State) policy() Policy {
	if s.Policy == nil {
		return Policy{}
	}
	return *s.Policy
}

func (p Policy) autoDomain(pool uint32) bool { return slices.Contains(p.AutoDomain, pool) }

// editPolicy returns the policy for changing.
func (e *edit) editPolicy() *Policy {
	if e.policy == nil {
		p := e.old.policy()
		p.AutoDomain = slices.Clone(p.AutoDomain)
		e.policy = &p
	}
	return e.policy
}

func (e *edit) setAutoDomain(pool uint32, auto bool) {
	p := e.editPolicy()
	p.AutoDomain = slices.DeleteFunc(p.AutoDomain, func(id uint32) bool { return id == pool })
	if auto {
		p.AutoDomain = append(p.AutoDomain, pool)
	}
}

// Placement says where the replicas of a pool go. It becomes an ordinary CRUSH rule, which daemons
// and clients of every release evaluate alike.
type Placement struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Class      string
	Domain     crush.Type
	AutoDomain bool
}

// ChosenHostRule names the rule of a pool whose administrator chose hosts as the failure domain.
// It places like RuleName, but health does not suggest racks for it.
const ChosenHostRule = "host"

// rule returns the rule for p. Its name is that of the domain, followed by the class if any.
func (p Placement) rule(hostChosen bool) crush.Rule {
	name := p.Domain.String()
	switch {
	case p.Domain == crush.OSD:
		name = singleHostRule
	case p.Domain == crush.Host && !hostChosen:
		name = RuleName
	}
	if p.Class != "" {
		name += "-" + p.Class
	}
	return crush.Replicated(name, RootName, p.Class, p.Domain)
}

// PoolPlace changes the device class or failure domain of a pool. Its data follows.
type PoolPlace struct {
	_msgpack   struct{} `msgpack:",as_array"`
	Name       string
	Was        string // the rule that the proposer saw
	Placement  Placement
	HostChosen bool
	SetsClass  bool // the monitors no longer choose this pool's class
	Automatic  bool // proposed by the leader, which must not undo an administrator's choice
}

func (c *PoolPlace) String() string {
	s := fmt.Sprintf("place pool %q with failure domain %v", c.Name, c.Placement.Domain)
	if c.Placement.Class != "" {
		s += fmt.Sprintf(" on class %q", c.Placement.Class)
	}
	return s
}

func (c *PoolPlace) apply(e *edit) error {
	pool, ok := poolNamed(e.old.OSD, c.Name)
	policy := e.old.policy()
	switch {
	case !ok:
		return refuse(ENOENT, "no pool %q", c.Name)
	case pool.Rule != c.Was,
		c.Automatic && c.Placement.AutoDomain != policy.autoDomain(pool.ID),
		c.Automatic && c.SetsClass && !policy.AutoClass:
		return refuse(EAGAIN, "the placement of pool %q has just changed: try again", c.Name)
	}
	if c.SetsClass && pool.ID == MetaPool {
		e.editPolicy().AutoClass = false
	}
	e.setAutoDomain(pool.ID, c.Placement.AutoDomain)
	return e.setRule(pool, c.Placement.rule(c.HostChosen))
}

// setRule gives a pool a rule, and removes its exceptions that lead to another class of device.
func (e *edit) setRule(pool clustermap.Pool, rule crush.Rule) error {
	if pool.Rule == rule.Name {
		return nil
	}
	m := e.osdMap()
	pool.Rule = rule.Name
	m.Pools[pool.ID] = pool
	var off []crush.Exception
	for _, ex := range m.Crush.Exceptions {
		to, _ := m.Crush.Device(ex.To)
		if excepted(ex).Pool == pool.ID && rule.Class() != "" && to.Class != rule.Class() {
			off = append(off, ex)
		}
	}
	m.Crush = m.Crush.WithRule(rule)
	m.Crush = m.Crush.WithExceptions(off, nil)
	if err := m.Crush.Check(); err != nil {
		return refuse(EINVAL, "%v", err)
	}
	return nil
}

// completeLocation fills in the levels above an existing host or rack that loc leaves empty. Adding
// a disk would otherwise take its host out of its rack, and with it all of the host's data.
// Monitors without a policy must apply changes as older releases did.
func (s State) completeLocation(m *crush.Map, loc crush.Location) crush.Location {
	if s.Policy == nil {
		return loc
	}
	if loc.Rack == "" {
		if above, ok := locationOfBucket(m, loc.Host); ok {
			loc.Rack = above.Rack
			if loc.Zone == "" {
				loc.Zone = above.Zone
			}
		}
	}
	if above, ok := locationOfBucket(m, loc.Rack); ok && loc.Zone == "" {
		loc.Zone = above.Zone
	}
	return loc
}

func locationOfBucket(m *crush.Map, name string) (crush.Location, bool) {
	i := slices.IndexFunc(m.Buckets, func(b crush.Bucket) bool { return b.Name == name })
	if i < 0 {
		return crush.Location{}, false
	}
	return locationOf(m, m.Buckets[i].ID), true
}

// oneDomainDown is an exception to rule M5: all OSDs that are down share a rack or zone, and no pool
// puts two replicas there.
func (s State) oneDomainDown() bool {
	narrowest := narrowestDomain(s.OSD)
	if narrowest <= crush.Host || narrowest == crush.Root {
		return false
	}
	domains, down, all := s.OSD.Crush.Domains(narrowest), map[int32]bool{}, map[int32]bool{}
	for id, o := range s.OSD.OSDs {
		if o.In {
			domain := domains[int32(id)] // 0 stands for all OSDs outside
			all[domain] = true
			if !o.Up {
				down[domain] = true
			}
		}
	}
	return len(down) == 1 && !down[0] && len(all) > 1
}

// narrowestDomain is the largest kind of failure domain whose loss every pool survives.
func narrowestDomain(m *clustermap.OSDMap) crush.Type {
	narrowest := crush.Root
	for id := range m.Pools {
		narrowest = min(narrowest, m.RuleOf(id).Domain())
	}
	return narrowest
}
