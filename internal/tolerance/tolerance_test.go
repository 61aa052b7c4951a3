package tolerance

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

const metaPool = 1

// sixServers has two in each of three racks. Each has an OSD and an MDS.
func sixServers(t *testing.T, domain crush.Type) (*clustermap.OSDMap, []clustermap.DaemonInfo) {
	m := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{}, Pools: map[uint32]clustermap.Pool{metaPool: {Rule: "rule"}}}
	var daemons []clustermap.DaemonInfo
	for n := range int32(6) {
		addr := fmt.Sprintf("10.0.0.%d:6800", n)
		m.OSDs[wire.OSDID(n)] = clustermap.OSD{Addr: addr}
		m.Crush.Devices = append(m.Crush.Devices, crush.Device{ID: n})
		m.Crush.Buckets = append(m.Crush.Buckets, crush.Bucket{ID: -1 - n, Type: crush.Host, Items: []int32{n}})
		daemons = append(daemons, clustermap.DaemonInfo{Addr: addr})
	}
	for n := range int32(3) {
		m.Crush.Buckets = append(m.Crush.Buckets, crush.Bucket{ID: -10 - n, Type: crush.Rack, Name: fmt.Sprint("r", n), Items: []int32{-1 - n, -4 - n}})
	}
	m.Crush.Rules = []crush.Rule{crush.Replicated("rule", "root", "", domain)}
	if got := m.RuleOf(metaPool).Domain(); got != domain {
		t.Fatalf("the pool is spread over %v", got)
	}
	return m, daemons
}

func TestRanksSurviveWhatTheMetadataSurvives(t *testing.T) {
	for domain, want := range map[crush.Type]int{crush.OSD: 5, crush.Host: 5, crush.Rack: 4} {
		m, daemons := sixServers(t, domain)
		if got := Ranks(m, metaPool, daemons); got != want {
			t.Errorf("spread over %v: %d ranks, want %d", domain, got, want)
		}
	}
}

func TestAHostWithoutAnOSDIsADomainOfItsOwn(t *testing.T) {
	m, daemons := sixServers(t, crush.Rack)
	domains := Domains(m, metaPool, append(daemons, clustermap.DaemonInfo{Addr: "10.0.1.1:6800"}))
	if len(domains) != 4 || domains[0] != (Domain{crush.Host, "10.0.1.1", 6}) || domains[1] != (Domain{crush.Rack, "r0", 5}) {
		t.Errorf("%+v", domains)
	}
}
