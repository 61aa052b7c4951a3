package osd

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// absentOSD has no process in these tests, and holds no shards.
const absentOSD wire.OSDID = 7

// newUnconfirmedTrio returns a PG that has encoded the object "o", and has then begun to await an OSD.
func newUnconfirmedTrio(t *testing.T) *trio {
	t.Helper()
	w := newCompressingTrio(t, 2)
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = clustermap.CompressionOff })
	w.writeAndRest("o", 0, textBytes(mib))
	w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) {
		absent := clustermap.Member{ID: absentOSD, UUID: wire.UUID{7}}
		m.OSDs[absentOSD] = clustermap.OSD{ID: absentOSD, UUID: absent.UUID}
		cfg := m.PGs[testPG]
		cfg.Interval++
		cfg.Former = []clustermap.Former{{Member: absent, Since: cfg.Interval, Had: w.osds[0].pgs[testPG].log.Last()}}
		m.PGs[testPG] = cfg
	})
	return w
}

func (w *trio) wantGenerations(want int) {
	w.t.Helper()
	if got := w.stores[2].Count(shards.PG(1)); got != want {
		w.t.Fatalf("osd.2 has %d shards, want %d", got, want)
	}
}

func TestAnUnconfirmedPGKeepsOnlyTheShardsFromBeforeItsMark(t *testing.T) {
	w := newUnconfirmedTrio(t)
	for range 5 {
		w.writeAndRest("o", 0, textBytes(mib))
		w.wantGenerations(2)
	}
	w.op("o", wire.ObjOp{Kind: wire.ObjRemove})
	w.run(40)
	w.wantGenerations(1)
}

func TestEncodingDoesNotDoubleTheShardsThatAreKept(t *testing.T) {
	w := newUnconfirmedTrio(t)
	w.writeAndRest("o", 0, textBytes(mib/4))
	w.wantGenerations(1)
	if s := w.coding(); !strings.Contains(s.Waits, "PG_UNCONFIRMED") {
		t.Errorf("the primary reports %+v", s)
	}

	w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) { delete(m.OSDs, absentOSD) })
	w.run(40)
	w.wantGenerations(1)
	if s := w.coding(); s.WaitingBytes != 0 || s.Waits != "" {
		t.Errorf("after the removal of the awaited OSD, the primary reports %+v", s)
	}
}

func TestAnUnconfirmedPGEncodesWhatThatMakesSmaller(t *testing.T) {
	w := newUnconfirmedTrio(t)
	w.writeAndRest("o", 0, textBytes(3*mib/4))
	w.wantGenerations(2)
}
