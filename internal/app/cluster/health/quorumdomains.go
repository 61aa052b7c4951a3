package health

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
)

// quorumDomainWarnings names a rack or zone whose loss the metadata would survive, but not the monitors.
func quorumDomainWarnings(om *clustermap.OSDMap, metaPool uint32, mons []clustermap.MonInfo) (out []Warning) {
	const fewest = 3 // domains with which a quorum can survive one
	rule := om.RuleOf(metaPool)
	if domains, _ := om.CountDomains(rule.Class(), rule.Domain()); rule.Domain() <= crush.Host || domains < fewest {
		return nil
	}
	monitorsIn := map[string]int{}
	for _, in := range mons {
		if name, found := domainOfHost(&om.Crush, in.Name, rule.Domain()); found {
			monitorsIn[name]++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(monitorsIn)) {
		if n := monitorsIn[name]; 2*n >= len(mons) {
			out = append(out, warn("MONS_SHARE_DOMAIN", name, "", "%v %s has %d of the %d monitors, so its loss would stop the cluster",
				rule.Domain(), name, n, len(mons)))
		}
	}
	return out
}

func domainOfHost(m *crush.Map, host string, domain crush.Type) (name string, found bool) {
	i := slices.IndexFunc(m.Buckets, func(b crush.Bucket) bool { return b.Name == host })
	if i < 0 {
		return "", false
	}
	b, found := m.Buckets[i], true
	for found && b.Type != domain {
		b, found = m.Parent(b.ID)
	}
	return b.Name, found
}
