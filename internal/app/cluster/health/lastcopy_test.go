package health

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestADiskIsReplaceableOnlyIfRunningOSDsHaveAllData(t *testing.T) {
	coded := func(counted bool, spare int32) func(*Status) {
		return func(s *Status) {
			var c mon.PoolCoding
			c.Counted = counted
			c.SpareOSDs = spare
			s.Coding = append(s.Coding, c)
		}
	}
	awaited := func(s *Status) {
		s.maps.OSD.PGs[wire.PGID{}] = clustermap.PGConfig{InSync: []clustermap.Member{{ID: 1}}, Former: []clustermap.Former{{Since: 3}}}
	}
	silentMonitor := func(addr string) func(*Status) {
		return func(s *Status) { s.Mons = []MonStatus{{Name: "mon.a", Addr: addr, State: MonSilent}} }
	}
	const keep, replace = "keep its disk", "can be replaced"
	for name, c := range map[string]struct {
		change func(*Status)
		want   string
	}{
		"another replica runs":    {func(*Status) {}, replace},
		"the other is down":       {func(s *Status) { s.maps.OSD.OSDs[1] = clustermap.OSD{ID: 1} }, keep},
		"the other was replaced":  {func(s *Status) { s.maps.OSD.OSDs[1] = clustermap.OSD{ID: 1, Up: true, UUID: wire.UUID{9}} }, keep},
		"the other is damaged":    {func(s *Status) { s.damaged = []Damage{{Object: "o"}} }, keep},
		"the other has restarted": {func(s *Status) { s.addStanding("0.0", s.maps.OSD.PGs[wire.PGID{}], standing{Uncompared: true}) }, keep},
		"a PG awaits it":          {awaited, keep},
		"an OSD refuses the map":  {func(s *Status) { s.Warnings = append(s.Warnings, Warning{Code: "OSD_REFUSES_MAP"}) }, keep},
		"its monitor is missing":  {silentMonitor("127.0.0.2:6789"), keep},
		"another host's monitor":  {silentMonitor("127.0.0.3:6789"), replace},
		"enough shards":           {coded(true, 0), replace},
		"too few shards":          {coded(true, -1), keep},
		"uncounted shards":        {coded(false, 0), keep},
	} {
		down := Warning{Code: "OSD_DOWN", Subject: "osd.0"}
		s := &Status{Warnings: []Warning{down}, ofMaps: []Warning{down}}
		s.maps.OSD = &clustermap.OSDMap{
			OSDs: map[wire.OSDID]clustermap.OSD{0: {Addr: "127.0.0.2:6800"}, 1: {ID: 1, Up: true}},
			PGs:  map[wire.PGID]clustermap.PGConfig{{}: {InSync: []clustermap.Member{{ID: 0}, {ID: 1}}}},
		}
		c.change(s)
		s.adviseOnDisks()
		if !strings.Contains(s.Warnings[0].Do, c.want) || s.Warnings[0] != s.ofMaps[0] {
			t.Errorf("%s: %v and %v, want %q", name, s.Warnings, s.ofMaps, c.want)
		}
	}
}
