package serverpod

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
)

// settledRelease has a current and ready pod on each of the nodes a, b and c.
func settledRelease() (r release) {
	for _, node := range []string{"a", "b", "c"} {
		var set kubeapi.StatefulSet
		set.Metadata.Name = "set-" + node
		set.Metadata.Annotations = map[string]string{strategyRecord: rollingUpdate}
		set.Status.UpdateRevision = "1"
		r.sets = append(r.sets, set)

		var pod kubeapi.Pod
		pod.Metadata.Labels = map[string]string{setLabel: set.Metadata.Name, revisionLabel: "1"}
		pod.Metadata.Annotations = map[string]string{digestRecord: "same"}
		pod.Spec.NodeName = node
		pod.Status.Conditions = []kubeapi.Condition{{Type: "Ready", Status: "True"}}
		r.pods = append(r.pods, pod)
	}
	return r
}

func upgradeTo(nodes string) Upgrade {
	u := Upgrade{Nodes: strings.Fields(nodes), OldSet: "old"}
	u.Strategy = rollingUpdate
	u.Digests = map[string]string{}
	for _, node := range u.Nodes {
		u.Digests["set-"+node] = "same"
	}
	return u
}

func TestAChangeIsComparedWithWhatRuns(t *testing.T) {
	a, b, c := []string{"a"}, []string{"b"}, []string{"c"}
	for _, test := range []struct {
		name, nodes string
		alter       func(*Upgrade, *release)
		want        change
		deleted     string
	}{
		{"one more node", "a b c d", func(*Upgrade, *release) {}, change{}, ""},
		{"fewer nodes", "a", func(*Upgrade, *release) {}, change{leaving: []string{"b", "c"}}, "set-b set-c"},
		{"another pod", "a b", func(u *Upgrade, _ *release) { u.Digests["set-a"] = "new" },
			change{leaving: c, restarting: a}, "set-c"},
		{"another pod, with OnDelete", "a b", func(u *Upgrade, _ *release) {
			u.Digests["set-a"] = "new"
			u.Strategy = "OnDelete"
		}, change{leaving: c}, "set-c"},
		{"a pod of version 0.6.0", "a b", func(_ *Upgrade, r *release) { r.pods[1].Metadata.Annotations = nil },
			change{leaving: c, restarting: b}, "set-c"},
		{"during a rollout", "a b", func(_ *Upgrade, r *release) { r.sets[0].Status.UpdateRevision = "2" },
			change{leaving: c, restarting: a}, "set-c"},
		{"during a drain", "a b", func(_ *Upgrade, r *release) { r.pods[0].Metadata.DeletionTimestamp = "now" },
			change{leaving: c, stopping: a}, "set-c"},
		{"the node is being drained", "a b", func(_ *Upgrade, r *release) { r.pods[2].Metadata.DeletionTimestamp = "now" },
			change{stopping: c, dropsDown: true}, "set-c"},
		{"undo a misspelt node and the rollout that waits for it", "a b", func(_ *Upgrade, r *release) {
			r.pods[2].Spec.NodeName = ""
			r.sets[0].Status.UpdateRevision = "2"
		}, change{dropsDown: true}, "set-c"},
		{"an upgrade makes a server idle", "a b c", func(u *Upgrade, _ *release) { u.Idle = a }, change{stopping: a}, ""},
		{"a rollback makes a server idle", "a b c", func(u *Upgrade, r *release) {
			u.Rollback = true
			u.Idle = []string{"a", "b"}
			r.idle = b
		}, change{leaving: a}, ""},
		{"the StatefulSet of version 0.5.0", "a b c", func(_ *Upgrade, r *release) {
			r.sets = append(r.sets, kubeapi.StatefulSet{Metadata: kubeapi.Metadata{Name: "old"}})
		}, change{}, ""},
	} {
		u, now := upgradeTo(test.nodes), settledRelease()
		test.alter(&u, &now)
		if got, err := u.plan(now); err != nil || !got.equal(test.want) {
			t.Errorf("%s: the plan is %+v, %v; want %+v", test.name, got, err, test.want)
		}
		if got := u.surplus(now); !slices.Equal(got, strings.Fields(test.deleted)) {
			t.Errorf("%s: %v would be deleted, want %q", test.name, got, test.deleted)
		}
	}
}

func TestARolloutWaitsForAServerThatTheListLacks(t *testing.T) {
	pods := settledRelease().pods
	if got := unlisted(pods, []string{"a", "b"}); got != "c" {
		t.Errorf("the unlisted node is %q, want c", got)
	}
	pods[2].Metadata.DeletionTimestamp = "now"
	if got := unlisted(pods, []string{"a", "b"}); got != "" {
		t.Errorf("the rollout waits for %s, which the budget does not count", got)
	}
}
