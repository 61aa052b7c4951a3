package serverpod

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/kubeapi"
)

// digestRecord is an annotation of a server's pod. The pods of version 0.6.0 lack it.
const digestRecord = "capstan-fs.github.io/digest"

// Revision is what the chart tells its hook about the revision that Helm is about to apply. The chart of
// version 0.6.0 tells nothing, and lets Helm delete the StatefulSets.
type Revision struct {
	Digests   map[string]string `json:"digests"` // of each StatefulSet's pod
	Idle      []string          `json:"idle"`
	Strategy  string            `json:"strategy"`
	Rollback  bool              `json:"rollback"`
	Release   string            `json:"release"`
	Namespace string            `json:"namespace"`
}

// release is what runs before a change.
type release struct {
	pods []kubeapi.Pod
	sets []kubeapi.StatefulSet
	idle []string
}

// change is what a revision does to the servers. The lists hold nodes, and are sorted.
type change struct {
	leaving    []string // the revision stops their servers, which needs the cluster's consent
	stopping   []string // their servers stop anyway, though the cluster may still count on them
	restarting []string // they stay, and their pods will evict themselves
	dropsDown  bool     // the revision lacks a server that has no running pod
}

func (c change) equal(other change) bool {
	return slices.Equal(c.leaving, other.leaving) && slices.Equal(c.stopping, other.stopping) &&
		slices.Equal(c.restarting, other.restarting) && c.dropsDown == other.dropsDown
}

// checkRestarts fails if servers would restart while another goes. Helm lowers the budget at once, but the
// probes notice the missing server only seconds later.
func (c change) checkRestarts() error {
	if len(c.restarting) == 0 {
		return nil
	}
	return fmt.Errorf("the servers on %s would restart while another is removed: change servers.nodes alone "+
		"and after all restarts, or set servers.updateStrategy=OnDelete first", strings.Join(c.restarting, ", "))
}

// plan compares the revision with the pods, and not with Helm's previous revision, which may have failed halfway.
func (u Upgrade) plan(now release) (change, error) {
	var c change
	var waiting []string
	for _, pod := range now.pods {
		node := pod.Spec.NodeName
		listed := slices.Contains(u.Nodes, node)
		becomesIdle := slices.Contains(u.Idle, node) && !slices.Contains(now.idle, node)
		switch {
		case node == "":
		case !listed && pod.Metadata.Labels[setLabel] == "":
			return change{}, fmt.Errorf("%s runs a server of an earlier chart: upgrade with the same servers.nodes first", node)
		case pod.Metadata.DeletionTimestamp != "":
			c.stopping = append(c.stopping, node)
		case !listed, becomesIdle && u.Rollback:
			c.leaving = append(c.leaving, node)
		case becomesIdle: // a repair may have to stop all servers
			c.stopping = append(c.stopping, node)
		case u.replaces(pod):
			c.restarting = append(c.restarting, node)
		case now.replaces(pod):
			waiting = append(waiting, node)
		}
	}
	// The revision cancels these restarts, so they matter only while the hook stops a server.
	if len(c.leaving) > 0 {
		c.restarting = append(c.restarting, waiting...)
	}
	c.dropsDown = slices.ContainsFunc(u.surplus(now), func(set string) bool { return !now.runs(set) })
	slices.Sort(c.leaving)
	slices.Sort(c.stopping)
	slices.Sort(c.restarting)
	return c, nil
}

// replaces reports whether the revision makes a pod evict itself.
func (r Revision) replaces(pod kubeapi.Pod) bool {
	digest := pod.Metadata.Annotations[digestRecord]
	return r.Strategy == rollingUpdate && (digest == "" || digest != r.Digests[pod.Metadata.Labels[setLabel]])
}

// replaces reports whether a pod already waits for its turn, because of an earlier change.
func (r release) replaces(pod kubeapi.Pod) bool {
	return slices.ContainsFunc(r.sets, func(set kubeapi.StatefulSet) bool {
		if set.Metadata.Name != pod.Metadata.Labels[setLabel] {
			return false
		}
		_, found := outdated(set, []kubeapi.Pod{pod})
		return found
	})
}

// runs reports whether a StatefulSet has a pod on its node.
func (r release) runs(set string) bool {
	return slices.ContainsFunc(r.pods, func(pod kubeapi.Pod) bool {
		return pod.Metadata.Labels[setLabel] == set && pod.Spec.NodeName != "" && pod.Metadata.DeletionTimestamp == ""
	})
}

// surplus lists the StatefulSets that the revision lacks. The pods of version 0.5.0 must outlive theirs.
func (u Upgrade) surplus(now release) (names []string) {
	for _, set := range now.sets {
		if name := set.Metadata.Name; u.Digests[name] == "" && name != u.OldSet {
			names = append(names, name)
		}
	}
	return names
}
