package maintain

import (
	"encoding/json"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestCodedPGsAreDumpedOnlyAfterAChange(t *testing.T) {
	const addr = "192.0.2.1:1"
	v := view{servers: []mon.ServerRow{{Server: mon.Server{Name: "a", Addr: addr, Disks: []mon.Disk{{OSD: 0}}}}},
		osd: &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{0: {Up: true, Addr: addr}},
			Pools: map[uint32]clustermap.Pool{2: {Coding: clustermap.Coding{K: 2, M: 1}}}}}
	spare := wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{0, 1, 2}, SpareOSDs: 1}
	needed := wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{0, 1, 2}}
	const older = "older"
	var facts *shardFacts
	for i, c := range []struct {
		stamp               string
		report              wire.CodingStat
		newMap, dumps, safe bool
	}{
		{stamp: "1", report: spare, dumps: true, safe: true},
		{stamp: "1", report: spare, safe: true},
		{stamp: "2", report: needed, dumps: true},
		{stamp: "2", report: needed, newMap: true, dumps: true},
		{stamp: older, report: spare, dumps: true, safe: true},
		{stamp: older, report: wire.CodingStat{}, dumps: true},
	} {
		if c.newMap {
			v.osd = v.osd.Next()
		}
		dumped := false
		var err error
		facts, err = facts.refreshed(v.osd, func(words ...string) (json.RawMessage, error) {
			switch {
			case words[0] == "pg":
				dumped = true
				return json.Marshal([]codedPG{{"2.0", &spare}, {"2.1", &c.report}})
			case c.stamp == older:
				return nil, &mon.Refused{Errno: mon.EINVAL}
			}
			return json.Marshal(c.stamp)
		})
		if err != nil {
			t.Fatal(err)
		}
		if reasons := facts.shardReasons(v); dumped != c.dumps || (reasons == nil) != c.safe {
			t.Errorf("survey %d: dumped %v, with the reasons %v", i, dumped, reasons)
		}
	}
}
