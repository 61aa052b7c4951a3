package archtest

import (
	"slices"
	"strings"
)

// rankLayers lists the packages of mds/internal in the order of their imports. Each
// is a pure core, and may import rankLeaves and those before it, unless allowed lists its imports.
var rankLayers = []string{
	"timer errno waits damage env trace fairshare",
	"stamp objio output mdlog inonum record",
	"load cache update purge dirfrag subtree",
	"replica rstat census snaptable cover holds",
	"confine claims sessions issuer recall losses",
	"request ranktest guard deadlock locksvc quota readreplica watches audit",
	"namespace ancestry twophase crossrank layout ops mover delegate",
	"migrate distribute placement newdirs rebalance retire",
	"snapvisit cut snapread snaptrim snapadmin",
	"standby recovery diag accounting",
}

var rankLeaves = []string{"caps", "clustermap", "journal", "locker", "wire", "mds/balancer", "mds/filelock",
	"internal/base/agenda", "internal/base/chain", "internal/base/watch", "internal/base/usage", "internal/base/xattr",
	"internal/base/lostdata", "internal/base/auditlog", "internal/base/sessiontable",
	"internal/base/owners", "internal/base/userxattr", "internal/rankjournal", "internal/base/poolmove", "internal/base/layers"}

func init() {
	below := slices.Clone(rankLeaves)
	for _, name := range strings.Fields(strings.Join(rankLayers, " ")) {
		pkg := "mds/internal/" + name
		if allowed[pkg] == nil {
			allowed[pkg], cores = slices.Clone(below), append(cores, pkg)
		}
		if name != "ranktest" { // only tests import it
			below, allowed["mds"] = append(below, pkg), append(allowed["mds"], pkg)
		}
	}
	allowed["mds"] = append(allowed["mds"], "internal/base/auditlog")
	for pkg, imported := range map[string]string{"mds": "internal/base/mirrorname", "mds/internal/snaptable": "internal/base/mirrorname",
		"mds/internal/layout": "internal/base/layoutxattr"} {
		allowed[pkg], cores = append(allowed[pkg], imported), append(cores, imported)
	}
}
