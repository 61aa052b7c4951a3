package health

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// statusWithStoppedOSD returns that of a cluster in which osd.2 is down and out, and no PG needs it.
func statusWithStoppedOSD(stopped clustermap.OSD, note mon.OSDNote) *Status {
	stopped.ID = 2
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{0: {Up: true}, 2: stopped}}
	s := statusOf(om, &clustermap.FSMap{}, map[wire.OSDID]mon.OSDNote{2: note}, advice.Launcher{})
	s.warn(warn("MON_DOWN", "mon.node3", "", "mon.node3 does not answer"))
	s.warn(warn("SHARDS_DEGRADED", "pool data", "", "objects lack shards"))
	s.warn(warn("SCRUB_OVERDUE", "cluster", "", "a scrub is overdue"))
	s.adviseOnDisks()
	s.guardReadmitted()
	return s
}

func adviceFor(s *Status, code string) string {
	return s.Warnings[slices.IndexFunc(s.Warnings, func(w Warning) bool { return w.Code == code })].Do
}

func TestHealthDoesNotSimplyAdviseToStartAReadmittedOSD(t *testing.T) {
	for _, note := range []mon.OSDNote{{}, {StartError: "it has refused the map"}} {
		s := statusWithStoppedOSD(clustermap.OSD{RefusedAt: 9}, note)
		do := adviceFor(s, "OSD_DOWN")
		for _, want := range []string{"keep its server stopped", "`capstan osd out 2`", "keep its disk"} {
			if !strings.Contains(do, want) {
				t.Errorf("the advice lacks %q: %s", want, do)
			}
		}
		for _, unsafe := range []string{"osd rm", "can be replaced", "check or replace"} {
			if strings.Contains(do, unsafe) {
				t.Errorf("the advice has %q: %s", unsafe, do)
			}
		}
		for _, code := range []string{"MON_DOWN", "SHARDS_DEGRADED"} {
			if do := adviceFor(s, code); !strings.HasPrefix(do, "leave the servers of osd.2 stopped") {
				t.Errorf("%s advises: %s", code, do)
			}
		}
		if do := adviceFor(s, "SCRUB_OVERDUE"); strings.Contains(do, "osd.2") {
			t.Errorf("advice that starts nothing has changed: %s", do)
		}
		for _, w := range s.ofMaps {
			if !slices.Contains(s.Warnings, w) {
				t.Errorf("the status lacks %+v", w)
			}
		}
	}
}

func TestAnOrdinaryOSDIsSimplyToBeStarted(t *testing.T) {
	s := statusWithStoppedOSD(clustermap.OSD{}, mon.OSDNote{})
	for _, code := range []string{"OSD_DOWN", "MON_DOWN"} {
		if do := adviceFor(s, code); !strings.HasPrefix(do, "start it") {
			t.Errorf("%s advises: %s", code, do)
		}
	}
}
