// Package tolerance says what a cluster survives. The number of ranks, quarantine, health and
// `server ok-to-stop` all ask it, so they cannot disagree. The package is pure.
package tolerance

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// Loss is a set of daemons that fail or stop together.
type Loss struct {
	OSDs []wire.OSDID
	MDS  func(clustermap.DaemonInfo) bool // nil: none
}

// Remains is a cluster after a Loss.
type Remains struct {
	osds *clustermap.OSDMap
	lost map[wire.OSDID]bool

	// Daemons counts the MDS daemons that are left. Each rank needs one.
	Daemons int
}

// After returns what is left of the OSDs and of the given MDS daemons.
func After(osds *clustermap.OSDMap, daemons []clustermap.DaemonInfo, loss Loss) Remains {
	r := Remains{osds: osds, lost: map[wire.OSDID]bool{}}
	for _, id := range loss.OSDs {
		r.lost[id] = true
	}
	for _, d := range daemons {
		if loss.MDS == nil || !loss.MDS(d) {
			r.Daemons++
		}
	}
	return r
}

// Runs reports whether an OSD is up, and not lost.
func (r Remains) Runs(id wire.OSDID) bool { return r.osds.OSDs[id].Up && !r.lost[id] }

// Replicas counts the members of a PG that are in sync and run.
func (r Remains) Replicas(pg wire.PGID) (left int) {
	for _, mb := range r.osds.PGs[pg].InSync {
		if r.osds.IsUp(mb) && !r.lost[mb.ID] {
			left++
		}
	}
	return left
}

// Writable reports whether a PG has the replicas to accept writes.
func (r Remains) Writable(pg wire.PGID) bool {
	return r.Replicas(pg) >= r.osds.Pools[pg.Pool].MinSize
}

// Refillable reports whether a PG has a replica to copy, and enough running OSDs to become writable.
func (r Remains) Refillable(pg wire.PGID) bool {
	places := 0
	for _, id := range r.osds.Wanted(pg) {
		if r.Runs(id) {
			places++
		}
	}
	return r.Replicas(pg) > 0 && places >= r.osds.Pools[pg.Pool].MinSize
}

// Domain is a failure domain that runs MDS daemons.
type Domain struct {
	Type crush.Type
	Name string // of a rack or zone; the address of a host
	Left int    // the daemons that remain without it
}

// Domains lists them, by the failure domain of the metadata pool: the ranks should survive whatever
// their journals survive. Hosts are told apart by address, and one without an OSD stands alone.
func Domains(osds *clustermap.OSDMap, metaPool uint32, daemons []clustermap.DaemonInfo) []Domain {
	wider := domainsOfHosts(osds, metaPool)
	inside := map[Domain]int{}
	for _, d := range daemons {
		inside[cmp.Or(wider[d.Host()], Domain{Type: crush.Host, Name: d.Host()})]++
	}
	domains := slices.SortedFunc(maps.Keys(inside), func(a, b Domain) int { return cmp.Compare(a.Name, b.Name) })
	for i, domain := range domains {
		domains[i].Left = len(daemons) - inside[domain]
	}
	return domains
}

// domainsOfHosts maps addresses to racks or zones. It is empty if the metadata is spread over hosts.
func domainsOfHosts(m *clustermap.OSDMap, metaPool uint32) map[string]Domain {
	if _, exists := m.Pools[metaPool]; !exists {
		return nil
	}
	kind := m.RuleOf(metaPool).Domain()
	if kind <= crush.Host {
		return nil
	}
	names := map[int32]string{}
	for _, b := range m.Crush.Buckets {
		names[b.ID] = b.Name
	}
	buckets, domains := m.Crush.Domains(kind), map[string]Domain{}
	for _, id := range m.OSDIDs() {
		if bucket, placed := buckets[int32(id)]; placed {
			domains[clustermap.DaemonInfo{Addr: m.OSDs[id].Addr}.Host()] = Domain{Type: kind, Name: names[bucket]}
		}
	}
	return domains
}

// Ranks returns how many ranks keep a daemon if any one failure domain fails. If all daemons share a
// domain, it is the loss of one daemon that they must survive. The result is at least 1.
func Ranks(osds *clustermap.OSDMap, metaPool uint32, daemons []clustermap.DaemonInfo) int {
	left := len(daemons) - 1
	if domains := Domains(osds, metaPool, daemons); len(domains) > 1 {
		left = slices.MinFunc(domains, func(a, b Domain) int { return cmp.Compare(a.Left, b.Left) }).Left
	}
	return max(1, min(left, wire.MaxRanks))
}
