package mon

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
)

// These checks apply to commands, and not to the changes in the log, which older monitors have accepted. A cluster
// without OSDs is one that is being made, and passes them.

// maxPGsPerOSD is ten times the advised number of PG replicas.
const maxPGsPerOSD = 1024

// checkPGNum refuses more PGs than the OSDs can carry, because a pool's PGs are never merged.
func checkPGNum(m *clustermap.OSDMap, name string, pgNum uint32, size int) error {
	osds := len(m.OSDs)
	if osds == 0 || size < 1 || int(pgNum)*size <= maxPGsPerOSD*osds {
		return nil
	}
	return refuse(EINVAL, "pool %q: pg_num %d would put %d PG replicas on each OSD, and can never be lowered: "+
		"give at most %d, and aim for 100 replicas on each OSD", name, pgNum, int(pgNum)*size/osds, maxPGsPerOSD*osds/size)
}

// checkShardClass refuses a class that no OSD has, also while the pool is not coded yet.
func checkShardClass(m *clustermap.OSDMap, name, class string) error {
	hasClass := func(d crush.Device) bool { return d.Class == class }
	if class == "" || len(m.OSDs) == 0 || slices.ContainsFunc(m.Crush.Devices, hasClass) {
		return nil
	}
	return refuse(EINVAL, "pool %q: no OSD is of class %q: `capstan osd tree` shows the classes", name, class)
}
