package health

import (
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
)

// standbyWarnings names the servers whose loss would leave ranks without a daemon. It is silent if
// ranks lack one already, and for a cluster that has only one server or one MDS.
func standbyWarnings(om *clustermap.OSDMap, fm *clustermap.FSMap) []Warning {
	daemons, ranks := fm.Daemons(), max(int(fm.MaxRanks), 1)
	byHost, hosts := map[string]int{}, map[string]bool{}
	for _, d := range daemons {
		byHost[netaddr.Host(d.Addr)]++
		hosts[netaddr.Host(d.Addr)] = true
	}
	for _, o := range om.OSDs {
		if o.Up && !netaddr.IsLoopback(o.Addr) {
			hosts[netaddr.Host(o.Addr)] = true
		}
	}
	if len(hosts) < 2 || len(daemons) < max(ranks, 2) {
		return nil
	}
	var needed []string
	short := 0
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		if left := len(daemons) - byHost[host]; left < ranks {
			needed, short = append(needed, host), max(short, ranks-left)
		}
	}
	if needed == nil {
		return nil
	}
	return []Warning{warn("STANDBYS_TOO_FEW", "cluster", "", "the loss of one server (%s) would leave %d of %d ranks without an MDS",
		strings.Join(needed, " or "), short, ranks)}
}
