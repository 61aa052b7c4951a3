package why

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/wire"
)

// With 100 OSDs down, nearly every stuck PG waits for another pair. Each OSD is named, and no more.
func TestTheLossOfARackIsExplainedBriefly(t *testing.T) {
	const osds, pgs = 100, 3000
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{}, PGs: map[wire.PGID]clustermap.PGConfig{}}
	for id := range wire.OSDID(osds) {
		om.OSDs[id] = clustermap.OSD{ID: id, Addr: fmt.Sprintf("10.0.0.%d:6801", id)}
	}
	for n := range wire.OSDID(pgs) {
		om.PGs[wire.PGID{Pool: 2, Num: uint32(n)}] = clustermap.PGConfig{Primary: wire.NoOSD, InSync: []clustermap.Member{{ID: n % osds}, {ID: n / osds}}}
	}
	fm := &clustermap.FSMap{MaxRanks: 1, Ranks: map[wire.Rank]clustermap.RankInfo{0: {State: clustermap.RankFailed}}}
	s := newSnapshot(&adminc.Client{Maps: func() adminc.Maps { return adminc.Maps{OSD: om, FS: fm} }})
	text := (&Chains{Unavailable: s.unavailable()}).Text()
	for _, want := range []string{"mds rank 0: has no daemon", "no primary", "waiting for osd.0 at 10.0.0.0:6801, osd.1 at", "2984 more PGs", "osd.99 at 10.0.0.99:6801: is down"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q", want)
		}
	}
	if t.Failed() || strings.Count(text, "\n") > osds+2*maxUnavailable || strings.Contains(text, "nothing waits") || strings.Contains(text, "capstan dev") {
		t.Errorf("why says:\n%s", text)
	}
}

func TestAQuarantinedOSDIsNotToBeStarted(t *testing.T) {
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{0: {ID: 0}, 1: {ID: 1}}}
	s := newSnapshot(&adminc.Client{
		Maps: func() adminc.Maps { return adminc.Maps{OSD: om, FS: &clustermap.FSMap{}} },
		MonCommand: func(context.Context, ...string) (json.RawMessage, error) {
			return []byte(`[{"subject":"node1","evidence":"it loses packets","osds":[0]},{"osds":[1],"obstacle":"needed"}]`), nil
		}})
	if err := s.askQuarantines(t.Context()); err != nil {
		t.Fatal(err)
	}
	text := (&Chains{Unavailable: s.unavailable()}).Text()
	if !strings.Contains(text, "osd.0: is down, because node1 is quarantined: it loses packets") || strings.Count(text, "start it") != 1 {
		t.Error(text)
	}
}

func TestAReadmittedOSDIsNotSimplyToBeStarted(t *testing.T) {
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{2: {ID: 2, RefusedAt: 9}}}
	s := newSnapshot(&adminc.Client{Maps: func() adminc.Maps { return adminc.Maps{OSD: om, FS: &clustermap.FSMap{}} }})
	if do := s.daemon("osd.2").Do; !strings.HasPrefix(do, "leave the servers of osd.2 stopped") {
		t.Error(do)
	}
}
