package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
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

func TestARackWithHalfOfTheMonitorsIsNamed(t *testing.T) {
	om := (&clustermap.OSDMap{}).Clone()
	for i, rack := range []string{"r1", "r2", "r3", "r1"} {
		var err error
		om.OSDs[wire.OSDID(i)] = clustermap.OSD{In: true, Reweight: crush.One}
		om.Crush, err = om.Crush.WithDevice(crush.Device{ID: int32(i), Weight: 1}, crush.Location{Root: "default", Rack: rack, Host: fmt.Sprint("h", i)})
		if err != nil {
			t.Fatal(err)
		}
	}
	om.Crush = om.Crush.WithRule(crush.Replicated("racks", "default", "", crush.Rack))
	om.Pools[1] = clustermap.Pool{ID: 1, Size: 3, Rule: "racks"}
	for hosts, want := range map[string]int{"h0 h1 h2": 0, "h0 h1 h3": 1, "h0 h1 h2 h3": 1, "h0": 1} {
		var mons []clustermap.MonInfo
		for name := range strings.FieldsSeq(hosts) {
			mons = append(mons, clustermap.MonInfo{Name: name})
		}
		if got := quorumDomainWarnings(om, 1, mons); len(got) != want || want > 0 && got[0].Subject != "r1" {
			t.Errorf("with monitors on %s: %+v", hosts, got)
		}
	}
}
