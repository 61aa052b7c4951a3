package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestAFullPoolNamesTheOSDThatItsShardsAreKeptFor(t *testing.T) {
	for _, full := range []bool{false, true} {
		om := &clustermap.OSDMap{NearFull: true, Full: full,
			OSDs:  map[wire.OSDID]clustermap.OSD{0: {Up: true}, 3: {ID: 3}},
			Pools: map[uint32]clustermap.Pool{0: {Coding: clustermap.Coding{K: 2, M: 1}}},
			PGs: map[wire.PGID]clustermap.PGConfig{{}: {InSync: []clustermap.Member{{ID: 0}},
				Former: []clustermap.Former{{Member: clustermap.Member{ID: 3}, Since: 3}}}},
		}
		list := StatusOf(om, &clustermap.FSMap{}).Warnings
		w := list[slices.IndexFunc(list, isAboutSpace)]
		if !strings.Contains(w.Do, "frees none of their shards") || !strings.Contains(w.Do, "osd.3") {
			t.Errorf("%s advises: %s", w.Code, w.Do)
		}
	}
}
