package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	osdserver "github.com/capstan-fs/capstan/osd/server"
)

func TestDiskWarnings(t *testing.T) {
	type disk = osdserver.StoreState
	ssd, hdd := disk{Class: "ssd", ReadMs: 0.25, CommitMs: 1}, disk{Class: "hdd", ReadMs: 16, CommitMs: 65}
	corrupt := disk{Host: "node7", Device: "/dev/sdb"}
	corrupt.Counters.BadBlocks = 3
	for _, c := range []struct {
		name  string
		disks []disk
		want  []string // the code and a part of the text
	}{
		{"classes differ", []disk{ssd, ssd, ssd, hdd}, nil},
		{"slow reads", []disk{hdd, hdd, {Class: "hdd", ReadMs: 131}}, []string{"OSD_SLOW", "osd.2"}},
		{"slow commits", []disk{ssd, {Class: "ssd", CommitMs: 65}, ssd}, []string{"OSD_SLOW", "osd.1"}},
		{"slower but fast", []disk{ssd, ssd, {Class: "ssd", ReadMs: 8}}, nil},
		{"idle peers", []disk{{Class: "hdd"}, {Class: "hdd"}, hdd}, nil},
		{"corrupt", []disk{ssd, corrupt}, []string{"OSD_BAD_BLOCKS", "osd.1 (/dev/sdb on node7)"}},
		{"overdue", []disk{{OverduePGs: 2, OverduePG: "2.1"}, {OverduePGs: 1, OverduePG: "1.0"}}, []string{"SCRUB_OVERDUE", "3 PGs"}},
	} {
		stores, bad := map[string]disk{}, map[string]BadReads{}
		for i, d := range c.disks {
			stores[fmt.Sprint("osd.", i)], bad[fmt.Sprint("osd.", i)] = d, BadReads{Count: d.Counters.BadBlocks}
		}
		got := diskWarnings(stores, bad)
		right := func(w Warning) bool { return w.Code == c.want[0] && strings.Contains(w.What, c.want[1]) }
		if len(got) != len(c.want)/2 || len(got) > 0 && !slices.ContainsFunc(got, right) {
			t.Errorf("%s: got %+v, want %q", c.name, got, c.want)
		}
	}
}
