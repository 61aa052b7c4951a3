package clustermap

import (
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// RuleOf returns the CRUSH rule of a pool.
func (m *OSDMap) RuleOf(pool uint32) crush.Rule {
	rule, _ := m.Crush.Rule(m.Pools[pool].Rule)
	return rule
}

// DataDevices lists the devices of a class that take data, whether they are up or not. The empty
// class stands for all.
func (m *OSDMap) DataDevices(class string) (devices []crush.Device) {
	for _, d := range m.Crush.Devices {
		o := m.OSDs[wire.OSDID(d.ID)]
		if o.In && o.Reweight > 0 && d.Weight > 0 && (class == "" || d.Class == class) {
			devices = append(devices, d)
		}
	}
	return devices
}

// CountDomains counts the buckets of type t that hold data devices of a class. It also lists the
// data devices outside all such buckets, which a rule with that failure domain never chooses.
func (m *OSDMap) CountDomains(class string, t crush.Type) (n int, outside []wire.OSDID) {
	domains, seen := m.Crush.Domains(t), map[int32]bool{}
	for _, d := range m.DataDevices(class) {
		if domain, ok := domains[d.ID]; ok {
			seen[domain] = true
		} else {
			outside = append(outside, wire.OSDID(d.ID))
		}
	}
	return len(seen), outside
}

// WidestDomain returns the widest failure domain that has a bucket for each replica and leaves out
// no data device of the class. It is at least crush.Host.
func (m *OSDMap) WidestDomain(class string, replicas int) crush.Type {
	for t := crush.Zone; t > crush.Host; t-- {
		if n, outside := m.CountDomains(class, t); n >= max(replicas, 2) && len(outside) == 0 {
			return t
		}
	}
	return crush.Host
}
