package maintain

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestAServerMayStopOnlyIfItsShardsCanBeSpared(t *testing.T) {
	const addr = "192.0.2.1:1"
	v := view{servers: []mon.ServerRow{{Server: mon.Server{Name: "a", Addr: addr, Disks: []mon.Disk{{OSD: 0}, {OSD: 1}}}}},
		osd: &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{0: {Up: true, Addr: addr}, 1: {ID: 1, Up: true, Addr: addr}}}}
	for _, c := range []struct {
		report      wire.CodingStat
		safe, empty bool
	}{
		{wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{0, 1, 2}, SpareOSDs: 2}, true, false},
		{wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{0, 1, 2}, SpareOSDs: 1}, false, false},
		{wire.CodingStat{Counted: true, Objects: 1, Holders: []wire.OSDID{2, 3, 4}, SpareOSDs: -1}, true, true},
		{wire.CodingStat{}, false, false},
	} {
		pgs := []codedPG{{"2.0", &c.report}}
		if reasons, left := v.shardReasons(pgs), v.shardsLeft(pgs); (reasons == nil) != c.safe || (left == "") != c.empty {
			t.Errorf("with %+v: %v, %q", c.report, reasons, left)
		}
	}
}
