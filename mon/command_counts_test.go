package mon

import (
	"strings"
	"testing"
)

func TestPoolVerbsTakeTheCountsOfFlags(t *testing.T) {
	g := running(t)
	if text := g.command("pool", "create", "p", "pg_num=0.25Ki", "size=1"); text != "" {
		t.Fatal(text)
	}
	if text := g.command("pool", "set", "data", "size", "0.002k"); text != "" {
		t.Fatal(text)
	}
	if p, _ := poolNamed(g.s.OSD, "p"); p.PGNum != 256 || g.s.OSD.Pools[DataPool].Size != 2 {
		t.Errorf("the pools are %+v", g.s.OSD.Pools)
	}
	for _, command := range []string{"pool create q pg_num=1M", "pool create q pg_num=4Gi", "pool create q size=1.5", "pool set data pg_num 16Ei", "pool set data size 4Gi"} {
		if g.command(strings.Fields(command)...) == "" {
			t.Errorf("%s is accepted", command)
		}
	}
}
