package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/mon"
)

// With fewer than fewPGsPerOSD, one PG more or less is over 6 % of an OSD. Small clusters are exempt,
// because those made for a trial have few PGs on purpose.
const (
	fewPGsPerOSD = 16
	manyOSDs     = 32
)

// placementWarnings lists the pools whose rule does not fit the CRUSH hierarchy.
func placementWarnings(om *clustermap.OSDMap) (out []Warning) {
	for _, id := range slices.Sorted(maps.Keys(om.Pools)) {
		pool, rule := om.Pools[id], om.RuleOf(id)
		subject, class, domain := "pool "+pool.Name, rule.Class(), rule.Domain()
		if _, outside := om.CountDomains(class, domain); len(outside) > 0 && domain > crush.Host {
			out = append(out, warn("OSD_OUTSIDE_DOMAIN", subject, fmt.Sprintf("`capstan osd crush move %d %v=NAME`", outside[0], domain),
				"%d OSDs are in no %v and get no data of pool %s; the first is osd.%d", len(outside), domain, pool.Name, outside[0]))
		}
		osds, replicas := len(om.DataDevices(class)), int(max(pool.PGNum, pool.PGTarget))*pool.Size
		if want := mon.DataPGsFor(osds); id == mon.DataPool && osds >= manyOSDs && replicas < fewPGsPerOSD*osds && pool.PGNum < want {
			out = append(out, warn("POOL_FEW_PGS", subject, fmt.Sprintf("`capstan mon finalize` after an upgrade, and `capstan pool set %s pg_num %d`", printable.Word(pool.Name), want),
				"pool %s has %d PG replicas for each OSD, so they fill unevenly", pool.Name, replicas/osds))
		}
		if pool.Size > 1 && domain == crush.Host && !mon.HostChosen(pool) {
			out = append(out, widerDomainWarning(om, pool, class)...)
		}
	}
	return out
}

// widerDomainWarning reports racks or zones that a pool with the failure domain host ignores.
func widerDomainWarning(om *clustermap.OSDMap, pool clustermap.Pool, class string) []Warning {
	set := fmt.Sprintf("`capstan pool set %s failure_domain", printable.Word(pool.Name))
	wider, do := om.WidestDomain(class, pool.Size), set+" auto` spreads them, which moves data"
	for t := crush.Rack; wider == crush.Host && t <= crush.Zone; t++ {
		switch n, outside := om.CountDomains(class, t); {
		case n < 2:
		case len(outside) > 0:
			wider, do = t, fmt.Sprintf("give each OSD its %v, starting with `capstan osd crush move %d %[1]v=NAME`", t, outside[0])
		default:
			wider, do = t, fmt.Sprintf("%d replicas need as many %vs, and there are %d: add one", pool.Size, t, n)
		}
	}
	if wider == crush.Host {
		return nil
	}
	return []Warning{warn("REPLICAS_SHARE_DOMAIN", "pool "+pool.Name, do+"; "+set+" host` accepts the risk",
		"pool %s may keep several replicas in one %v, whose loss would block I/O", pool.Name, wider)}
}
