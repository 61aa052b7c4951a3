package serverpod

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
)

func TestAClusterIsCreatedOnlyIfAllNodesAreBlank(t *testing.T) {
	blank := report{Blank: true}
	for _, c := range []struct {
		node, want string
		reports    map[string]report
	}{
		{"a", "", map[string]report{"a": blank, "b": blank}},
		{"b", "on a has not created", map[string]report{"a": blank, "b": blank}},
		{"a", "until the server on b has started", map[string]report{"a": blank}},
		{"a", "b has data", map[string]report{"a": blank, "b": {Cluster: "x"}}},
		{"a", "unlisted has data", map[string]report{"a": blank, "b": blank, "unlisted": {Cluster: "x"}}},
		{"a", "b may have data", map[string]report{"a": blank, "b": {Problem: "its disk is missing"}}},
		{"a", "a may have data", map[string]report{"a": {Problem: "its disk has an OSD"}, "b": blank}},
	} {
		err := board{nodes: []string{"a", "b"}, reports: c.reports}.checkFounder(c.node, "")
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %v: got %v, want %q", c.node, c.reports, err, c.want)
		}
	}
}

func TestWhichPodOfANodeIsEvicted(t *testing.T) {
	pod := func(name, revision string) kubeapi.Pod {
		return kubeapi.Pod{Metadata: kubeapi.Metadata{Name: name, Labels: map[string]string{setLabel: "set", revisionLabel: revision}}}
	}
	current, stale, released := pod("current", "2"), pod("stale", "1"), kubeapi.Pod{Metadata: kubeapi.Metadata{Name: "released"}}
	for _, c := range []struct {
		strategy   string
		generation int64
		pods       []kubeapi.Pod
		want       string
	}{
		{"RollingUpdate", 1, []kubeapi.Pod{current}, ""},
		{"RollingUpdate", 1, []kubeapi.Pod{stale}, "stale"},
		{"RollingUpdate", 1, []kubeapi.Pod{stale, released}, "released"},
		{"RollingUpdate", 2, []kubeapi.Pod{stale}, ""},
		{"OnDelete", 1, []kubeapi.Pod{stale, released}, ""},
	} {
		set := kubeapi.StatefulSet{Metadata: kubeapi.Metadata{Generation: c.generation, Annotations: map[string]string{strategyRecord: c.strategy}}}
		set.Status.ObservedGeneration, set.Status.UpdateRevision = 1, "2"
		if got, _ := outdated(set, c.pods); got.Metadata.Name != c.want {
			t.Errorf("%+v: evicts %q", c, got.Metadata.Name)
		}
	}
}
