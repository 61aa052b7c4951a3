package repair

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestReviveAllTakesAPGOfWhichTheOlderDiskHasNothing(t *testing.T) {
	newer := clustermap.Member{ID: 1, UUID: wire.UUID{1}}
	m := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{1: {ID: 1, UUID: newer.UUID, Up: true}},
		PGs: map[wire.PGID]clustermap.PGConfig{{}: {Former: []clustermap.Former{{Member: newer, Since: 5}}}}}
	c := &PGCopies{Copies: []PGCopy{{OSD: 1, Role: "learner", Whole: true, last: wire.Version{Interval: 2, N: 4}}}}
	if reason := c.outdatedSkipReason(m, 1); reason != "" {
		t.Errorf("the PG is left out: %s", reason)
	}
	c.Silent = []string{"osd.0 does not answer"}
	if c.outdatedSkipReason(m, 1) == "" {
		t.Error("the PG is revived although its member may have writes")
	}
}
