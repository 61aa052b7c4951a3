package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
)

// setupWarnings lists what is unsafe about a cluster even while all of it works.
func setupWarnings(om *clustermap.OSDMap, fm *clustermap.FSMap, mm *clustermap.MonMap, secure bool) (out []Warning) {
	var exposed, local string
	for _, addr := range daemonAddrs(om, fm, mm) {
		if netaddr.IsLoopback(addr) {
			local = cmp.Or(local, addr)
		} else {
			exposed = cmp.Or(exposed, addr)
		}
	}
	if exposed != "" && local != "" {
		out = append(out, warn("LOOPBACK_ADDRESS", "cluster", "", "a daemon advertises %s, which other hosts cannot reach, and another %s", local, exposed))
	}
	if exposed != "" && !secure {
		out = append(out, warn("CLUSTER_OPEN", "cluster", "", "the cluster is open: it listens on %s without authentication", exposed))
	}
	shared := map[uint32]int{}
	for pg, cfg := range om.PGs {
		if distinctHosts(om, cfg.InSync) < min(len(cfg.InSync), om.Pools[pg.Pool].Size) {
			shared[pg.Pool]++
		}
	}
	trial := exposed == "" && !secure && len(om.OSDs) <= 1 // such as `dev up --osds 1`
	for _, id := range slices.Sorted(maps.Keys(om.Pools)) {
		p := om.Pools[id]
		if p.Size == 1 && !trial {
			out = append(out, warn("POOL_SIZE_ONE", "pool "+p.Name, fmt.Sprintf("join more servers, or run `capstan pool set %s size 3`", printable.Word(p.Name)),
				"pool %s has size 1: with one replica, a failed disk loses data", p.Name))
		}
		if shared[id] > 0 {
			out = append(out, warn("REPLICAS_SHARE_HOST", "pool "+p.Name, "", "replicas share a host in %d PGs of pool %s", shared[id], p.Name))
		}
	}
	out = append(out, standbyWarnings(om, fm)...)
	out = append(out, quorumDomainWarnings(om, fm.MetaPool, mm.Mons)...)
	return append(out, placementWarnings(om)...)
}

// daemonAddrs lists the advertised addresses. That of a rank without a daemon is empty.
func daemonAddrs(om *clustermap.OSDMap, fm *clustermap.FSMap, mm *clustermap.MonMap) []string {
	addrs := monlist.AddrsOf(mm.Mons)
	for _, id := range om.OSDIDs() {
		addrs = append(addrs, om.OSDs[id].Addr)
	}
	for _, r := range slices.Sorted(maps.Keys(fm.Ranks)) {
		addrs = append(addrs, fm.Ranks[r].Daemon.Addr)
	}
	for _, d := range fm.Standbys {
		addrs = append(addrs, d.Addr)
	}
	return addrs
}

// distinctHosts counts the hosts of a PG's members. OSDs with one IP address other than loopback
// share a host, whatever CRUSH says.
func distinctHosts(om *clustermap.OSDMap, members []clustermap.Member) (n int) {
	buckets, ips := map[int32]bool{}, map[string]bool{}
	for _, m := range members {
		bucket, placed := om.Crush.Parent(int32(m.ID))
		ip := netaddr.Host(om.OSDs[m.ID].Addr)
		if !buckets[bucket.ID] && !ips[ip] {
			n++
		}
		buckets[bucket.ID], ips[ip] = placed, ip != "" && !netaddr.IsLoopback(ip)
	}
	return n
}
