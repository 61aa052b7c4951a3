package health

import (
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/internal/tolerance"
)

// standbyWarnings names the servers, racks or zones whose loss would leave ranks without a daemon. It is
// silent if ranks lack one already, and for a cluster that has only one server or one MDS.
func standbyWarnings(om *clustermap.OSDMap, fm *clustermap.FSMap) []Warning {
	daemons, ranks := fm.Daemons(), max(int(fm.MaxRanks), 1)
	hosts := map[string]bool{}
	for _, d := range daemons {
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
	short, kind := 0, "server"
	for _, domain := range tolerance.Domains(om, fm.MetaPool, daemons) {
		if domain.Left >= ranks {
			continue
		}
		needed = append(needed, domain.Name)
		short = max(short, ranks-domain.Left)
		if domain.Type != crush.Host {
			kind = domain.Type.String()
		}
	}
	if needed == nil {
		return nil
	}
	return []Warning{warn("STANDBYS_TOO_FEW", "cluster", "", "the loss of one %s (%s) would leave %d of %d ranks without an MDS",
		kind, strings.Join(needed, " or "), short, ranks)}
}
