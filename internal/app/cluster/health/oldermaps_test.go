package health

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestAnUnconfirmedPGHasLostNoFiles(t *testing.T) {
	id, late := wire.PGID{Pool: 2}, clustermap.Member{ID: 1, UUID: wire.UUID{1}}
	var s Status
	s.maps.OSD = &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{1: {UUID: late.UUID}},
		PGs: map[wire.PGID]clustermap.PGConfig{id: {Former: []clustermap.Former{{Member: late, Since: 3}}}}}
	df, err := json.Marshal([]mon.PoolUsage{{Coding: &mon.PoolCoding{Pool: "data", Profile: "4+2", Counted: true, Lost: 1, Unconfirmed: true}}})
	if err != nil {
		t.Fatal(err)
	}
	dump, err := json.Marshal([]map[string]any{{"pg": id.String(), "coding": wire.CodingStat{LostNames: []string{"f"}}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.addCoding(df, dump); err != nil {
		t.Fatal(err)
	}
	if len(s.damaged) > 0 || len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0].Do, "remove and rewrite nothing") {
		t.Errorf("health names %v, and says %+v", s.damaged, s.Warnings)
	}
}
