package kube

import (
	"strings"
	"testing"
)

// TestChanges tries the ways in which Helm could stop servers that the cluster needs.
func TestChanges(t *testing.T) {
	needKubernetes(t)
	runSteps(t, []step{
		{"grow version 0.6.0 to three servers", growReleased},
		{"two changes at once", harmless(removeAndRestart)},
		{"upgrade from version 0.6.0", watched(upgradeReleased)},
		{"autoscalers leave the nodes alone", checkAutoscalers},
		// The server of that revision restarts with its image.
		{"rollback to version 0.6.0", sparing(serverPods+" --field-selector spec.nodeName!=node1", rollBackToReleased)},
		{"rollback to fewer servers", harmless(rollBackToFewer)},
		{"a failed upgrade", harmless(failUpgrade)},
		{"rollback of a spare server", watched(rollBackSpare)},
		{"uninstall, and install where priorities need a quota", installAgain},
	})
}

const (
	helmRollback = "helm rollback capstan -n capstan "
	dropPending  = "kubectl -n capstan delete secrets -l owner=helm,name=capstan,status=pending-rollback"
	serverSets   = "kubectl -n capstan get statefulsets -o name"
)

var threeNodes = withNodes("node1", "node2", "node3")

// harmless runs a step under load, and checks that it stops no server.
func harmless(work func(cluster)) func(cluster) { return sparing(serverPods, work) }

// sparing is harmless for some of the servers' pods.
func sparing(pods string, work func(cluster)) func(cluster) {
	running := "kubectl get" + pods + " -o jsonpath='{.items[*].metadata.uid}{.items[*].metadata.deletionTimestamp}'"
	return func(c cluster) {
		before := c.sh(running)
		c.underLoad(c.Name(), func() { work(c) })
		c.prints(before, running)
		c.awaitHealthy()
	}
}

// lastRevision may have failed.
func (c cluster) lastRevision() string {
	c.Helper()
	return c.sh(`helm history capstan -n capstan | grep -oP '^\d+' | tail -n 1`)
}

// refused checks that Helm fails and prints the hook's reason.
func (c cluster) refused(reason, helm string) {
	c.Helper()
	c.fails(reason, helm+" >&2")
}

func growReleased(c cluster) {
	c.installVersion("0.6.0", "node1")
	c.sh("helm upgrade capstan ./chart-0.6.0 -n capstan --reuse-values " + threeNodes)
	c.awaitHealthy()
}

func removeAndRestart(c cluster) {
	c.refused("node1, node2 would restart", helmUpgrade+withNodes("node1", "node2"))
	c.refused("would lose their quorum", helmUpgrade+withNodes("node1", "node2")+"--set 'servers.idle={node2}'")
}

func upgradeReleased(c cluster) {
	// The chart must also work with values that name the released image.
	c.sh(helmUpgrade + "--set image.tag=0.6.0")
	c.awaitRollout()
	c.sh(helmUpgrade + "--set image.tag=next --wait")
	c.awaitRollout()
	c.awaitHealthy()
	c.prints("0", inController+"versions | grep -c 'needs upgrade' || true")
}

func checkAutoscalers(c cluster) {
	const annotations = "kubectl get" + serverPods + " -o jsonpath='{.items[*].metadata.annotations."
	c.prints("true true true", annotations+`karpenter\.sh/do-not-disrupt}'`)
	c.prints("false false false", annotations+`cluster-autoscaler\.kubernetes\.io/safe-to-evict}'`)
}

func rollBackToFewer(c cluster) {
	c.refused("would lose their quorum", helmUpgrade+withNodes("node1"))
	c.refused("would lose their quorum", helmRollback+c.lastRevision())
	c.refused("another operation", helmUpgrade)
	c.sh(dropPending + "; " + helmUpgrade)
}

// failUpgrade lets Helm go back by itself to a revision with one server.
func failUpgrade(c cluster) {
	c.sh(helmUpgrade + withNodes("node1") + "--no-hooks")
	c.prints("3", serverSets+" | wc -l")
	c.refused(dropPending,
		helmUpgrade+threeNodes+"--set controller.priorityClassName=missing --rollback-on-failure --timeout 1m")
	c.sh(dropPending + "; " + helmUpgrade + threeNodes)
}

func rollBackSpare(c cluster) {
	good := c.lastRevision()
	c.sh(helmUpgrade + withNodes("node1", "node2", "node3", "node4"))
	c.awaitReady("node1", "node2", "node3", "node4")
	c.sh(helmRollback + good)
	if sets := c.sh(serverSets); strings.Contains(sets, "node4") {
		c.Fatal("the rollback has left ", sets)
	}
	c.await("is removed", inServerOf("node1")+"server rm node4 </dev/null")
	c.awaitHealthy()
}

// rollBackToReleased goes to a revision that has one server and no hook. Helm keeps only ten revisions.
func rollBackToReleased(c cluster) {
	c.sh(helmRollback + "1")
	c.await("is not in servers.nodes", "kubectl -n capstan logs capstan-server-node1-0")
	c.sh(helmUpgrade + threeNodes + "--set image.tag=next --wait")
}

func installAgain(c cluster) {
	c.sh("helm get values capstan -n capstan -o yaml >values.yaml; helm uninstall capstan -n capstan")
	c.prints("", serverSets)
	c.sh("kubectl -n capstan delete quota own")
	c.await("[]", "kubectl get"+serverPods+" -o jsonpath={.items}")
	c.await("insufficient quota", "kubectl -n capstan run urgent --dry-run=server --image localhost/workload:test "+
		`--overrides '{"spec": {"priorityClassName": "system-node-critical"}}' 2>&1 || true`)
	c.sh("helm install capstan ./chart -n capstan --wait -f values.yaml")
	c.awaitHealthy()
	c.logger("logger").progress()
}
