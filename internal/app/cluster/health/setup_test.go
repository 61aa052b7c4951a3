package health

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestSetupWarningsFollowAddresses(t *testing.T) {
	for _, c := range []struct {
		osds   string // one replica on each
		secure bool
		want   string
	}{
		{"127.0.0.1:1", false, ""},
		{"127.0.0.1:1 127.0.0.1:2", false, ""},
		{"10.0.0.1:1", false, "CLUSTER_OPEN POOL_SIZE_ONE"},
		{"10.0.0.1:1 10.0.0.2:1", true, ""},
		{"10.0.0.1:1 10.0.0.2:1 10.0.0.1:2", true, "REPLICAS_SHARE_HOST"},
		{"10.0.0.1:1 [::1]:1", true, "LOOPBACK_ADDRESS"},
	} {
		om := (&clustermap.OSDMap{}).Clone()
		var pg clustermap.PGConfig
		for i, addr := range strings.Fields(c.osds) {
			om.OSDs[wire.OSDID(i)] = clustermap.OSD{Addr: addr}
			pg.InSync = append(pg.InSync, clustermap.Member{ID: wire.OSDID(i)})
		}
		om.Pools[1], om.PGs[wire.PGID{Pool: 1}] = clustermap.Pool{Size: len(pg.InSync)}, pg
		var codes []string
		for _, w := range setupWarnings(om, &clustermap.FSMap{}, &clustermap.MonMap{}, c.secure) {
			codes = append(codes, w.Code)
		}
		if got := strings.Join(codes, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.osds, got, c.want)
		}
	}
}
