package health

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/advice"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// brokenStatus has an OSD, a monitor and two ranks that must be started.
func brokenStatus(launcher advice.Launcher, note mon.OSDNote) *Status {
	om := &clustermap.OSDMap{OSDs: map[wire.OSDID]clustermap.OSD{1: {ID: 1, In: true, Used: 1 << 20, Total: 1 << 30}}}
	fm := &clustermap.FSMap{MaxRanks: 2, Ranks: map[wire.Rank]clustermap.RankInfo{0: {State: clustermap.RankFailed}, 1: {}}}
	s := statusOf(om, fm, map[wire.OSDID]mon.OSDNote{1: note}, launcher)
	s.addMons([]MonStatus{{Name: "mon.b", State: MonSilent}})
	return s
}

func TestAdviceFitsTheCluster(t *testing.T) {
	for _, c := range codes {
		if strings.Contains(c.Do, "capstan dev") {
			t.Errorf("%s advises %s", c.Code, c.Do)
		}
	}
	if text := brokenStatus(advice.Launcher{}, mon.OSDNote{}).Text(); strings.Contains(text, "capstan dev") || strings.Count(text, "`capstan server`") != 4 {
		t.Errorf("a real cluster:\n%s", text)
	}
	if text := brokenStatus(advice.Launcher{DevDir: "/d"}, mon.OSDNote{}).Text(); strings.Contains(text, "capstan server") || strings.Count(text, "dev up --dir /d") != 4 {
		t.Errorf("a dev cluster:\n%s", text)
	}
}

func TestReasonsAreEscaped(t *testing.T) {
	const hostile, escaped = "x\nok\x1b[2J", `x\nok\x1b[2J`
	s := brokenStatus(advice.Launcher{}, mon.OSDNote{Host: hostile, Device: hostile, Ended: hostile, StartError: hostile})
	for _, text := range []string{s.Text(), healthOf(s.Warnings).Text()} {
		if strings.Contains(text, "\x1b") || strings.Count(text, escaped) != 5 {
			t.Errorf("%q", text)
		}
	}
}

func TestUsedSpaceIsThatOfOSDDF(t *testing.T) {
	s := brokenStatus(advice.Launcher{}, mon.OSDNote{})
	if err := s.addUsage([]byte(`[{"id":1,"total":1073741824,"used":3145728},{"id":7}]`)); err != nil || s.OSDs[0].Used != 3<<20 {
		t.Errorf("%+v: %v", s.OSDs, err)
	}
}
