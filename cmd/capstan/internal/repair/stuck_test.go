package repair

import (
	"errors"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestTheRepairNamesThePGsThatWouldKeepItWaiting(t *testing.T) {
	s := mon.Empty()
	apply := func(c mon.Change) {
		t.Helper()
		var err error
		if s, err = s.Apply(c); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want obstacle, report pgReport) {
		t.Helper()
		err := stuckError(s.OSD, map[string]pgReport{"1.0": report}, noMember, undecided, onlyPart, tooFewOSDs)
		if want == noObstacle && err == nil {
			return
		}
		if want == noObstacle || !errors.Is(err, ErrPGsLeft) || !strings.HasSuffix(err.Error(), "pg 1.0: "+string(want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	instance := func(id wire.OSDID) wire.Instance { return wire.Instance{Kind: wire.KindOSD, Num: uint32(id), Nonce: 1} }
	apply(&mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 1, DataPGs: 1})
	for id := range wire.OSDID(3) {
		apply(&mon.OSDBoot{OSDBoot: wire.OSDBoot{ID: id, UUID: wire.UUID{byte(id) + 1}, Instance: instance(id), Addr: "x", Total: 1 << 40}})
	}
	apply(&mon.PGCreate{Pool: mon.MetaPool})
	expect(noObstacle, pgReport{})
	expect(undecided, pgReport{NewerOn: []wire.OSDID{1}})
	expect(undecided, pgReport{Distrusted: true})
	expect(onlyPart, pgReport{Salvaged: true})

	pg := wire.PGID{Pool: mon.MetaPool}
	heir := clustermap.Member{ID: 0, UUID: s.OSD.OSDs[0].UUID}
	apply(&mon.PGRevive{PG: pg, Interval: s.OSD.PGs[pg].Interval, Heir: heir, Salvaged: true})
	expect(noObstacle, pgReport{}) // the other OSDs will be filled
	apply(&mon.OSDDown{ID: 1, Instance: instance(1)})
	apply(&mon.OSDDown{ID: 2, Instance: instance(2)})
	expect(tooFewOSDs, pgReport{})
	apply(&mon.OSDDown{ID: 0, Instance: instance(0)})
	expect(noMember, pgReport{})
}
