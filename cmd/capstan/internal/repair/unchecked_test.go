package repair

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestAcceptWaitsOnlyForTheUncheckedShardsOfRewoundPGs(t *testing.T) {
	m := &clustermap.OSDMap{Pools: map[uint32]clustermap.Pool{2: {ID: 2, PGNum: 3}}, PGs: map[wire.PGID]clustermap.PGConfig{
		{Pool: 2, Num: 0}: {Rewound: 5}, {Pool: 2, Num: 1}: {Rewound: 5}, {Pool: 2, Num: 2}: {}}}
	rows := []pgRow{{PG: "2.0", Coding: &wire.CodingStat{}}, {PG: "2.1", Coding: &wire.CodingStat{Counted: true}},
		{PG: "2.2", Coding: &wire.CodingStat{}}}
	if got := uncheckedPGs(m, rows); !slices.Equal(got, []string{"2.0"}) {
		t.Errorf("it waits for %v", got)
	}
}
