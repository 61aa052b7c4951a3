package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func TestPlacementWarnings(t *testing.T) {
	for _, c := range []struct {
		racks  []string
		chosen crush.Type // for the data pool; 0: none
		want   string
	}{
		{[]string{"a", "a", "a"}, 0, ""},
		{[]string{"a", "a", "b", "c"}, 0, "`capstan pool set data failure_domain auto`"},
		{[]string{"a", "a", "b"}, 0, "3 replicas need as many racks, and there are 2"},
		{[]string{"a", "b", "c", ""}, 0, "`capstan osd crush move 3 rack=NAME`"},
		{[]string{"a", "a", "b"}, crush.Host, ""},
		{[]string{"a", "a", "b", "c"}, crush.Rack, ""},
		{[]string{"a", "b", "c", ""}, crush.Rack, "1 OSDs are in no rack"},
	} {
		changes := []mon.Change{&mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 1, DataPGs: 1}}
		for id, rack := range c.racks {
			changes = append(changes, &mon.OSDBoot{OSDBoot: wire.OSDBoot{ID: wire.OSDID(id), UUID: wire.UUID{1, byte(id)},
				Instance: wire.Instance{Kind: wire.KindOSD, Nonce: 1}, Host: fmt.Sprint("h", id), Rack: rack}})
		}
		if c.chosen != 0 {
			changes = append(changes, &mon.PoolPlace{Name: "data", Was: mon.RuleName, Placement: mon.Placement{Domain: c.chosen}, HostChosen: true})
		}
		s, err := mon.Empty(), error(nil)
		for _, change := range changes {
			if s, err = s.Apply(change); err != nil {
				t.Fatal(err)
			}
		}
		got := ""
		for _, w := range placementWarnings(s.OSD) {
			if w.Subject == "pool data" {
				got += w.What + ": " + w.Do
			}
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("racks %q, domain %v: got %q, want %q", c.racks, c.chosen, got, c.want)
		}
	}
}

func TestFewPGsAreReportedForALargeCluster(t *testing.T) {
	s, err := mon.Empty().Apply(&mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 8, DataPGs: 128})
	for id := range wire.OSDID(manyOSDs) {
		if err != nil || len(placementWarnings(s.OSD)) > 0 {
			t.Fatalf("with %d OSDs: %v, %v", id, placementWarnings(s.OSD), err)
		}
		s, err = s.Apply(&mon.OSDBoot{OSDBoot: wire.OSDBoot{ID: id, UUID: wire.UUID{1, byte(id)}, Instance: wire.Instance{Kind: wire.KindOSD, Nonce: 1}}})
	}
	if w := placementWarnings(s.OSD); err != nil || len(w) != 1 || !strings.Contains(w[0].Do, "pool set data pg_num 1024") {
		t.Errorf("got %v, %v", w, err)
	}
}
