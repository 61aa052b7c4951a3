package kube

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

const serverPods = " -n capstan pods -l app.kubernetes.io/component=server"

// serverPod is the part of a server's pod that the tests look at.
type serverPod struct {
	Metadata struct{ CreationTimestamp time.Time }
	Spec     struct{ NodeName string }
	Status   struct {
		Conditions []struct {
			Type, Status       string
			LastTransitionTime time.Time
		}
		ContainerStatuses []struct {
			State struct{ Running struct{ StartedAt time.Time } }
		}
	}
}

// readySince is zero if the pod is not ready.
func (p serverPod) readySince() time.Time {
	for _, c := range p.Status.Conditions {
		if c.Type == "Ready" && c.Status == "True" {
			return c.LastTransitionTime
		}
	}
	return time.Time{}
}

// servers returns the pods in the order of their creation.
func (c cluster) servers() []serverPod {
	c.Helper()
	var list struct{ Items []serverPod }
	c.must(json.Unmarshal([]byte(c.sh("kubectl get -o json"+serverPods)), &list))
	slices.SortFunc(list.Items, func(a, b serverPod) int {
		return a.Metadata.CreationTimestamp.Compare(b.Metadata.CreationTimestamp)
	})
	return list.Items
}

// awaitReady waits until exactly the servers on the given nodes are ready.
func (c cluster) awaitReady(want ...string) {
	c.Helper()
	testkit.Await(c.TB, "ready servers", func() error {
		var ready []string
		for _, p := range c.servers() {
			if !p.readySince().IsZero() {
				ready = append(ready, p.Spec.NodeName)
			}
		}
		slices.Sort(ready)
		if !slices.Equal(ready, want) {
			return fmt.Errorf("the servers on %v are ready, want %v", ready, want)
		}
		return nil
	})
}

// awaitRollout waits as the guide does, until all servers have their new pods and are ready.
func (c cluster) awaitRollout() {
	c.Helper()
	const all = " -n capstan --timeout 10m -l app.kubernetes.io/component=server"
	c.await("", "kubectl wait statefulsets --for 'jsonpath={.status.updatedReplicas}=1'"+all)
	c.await("", "kubectl wait statefulsets --for 'jsonpath={.status.readyReplicas}=1'"+all)
	c.await("", "kubectl wait pods --for condition=Ready"+all)
}

func (c cluster) awaitHealthy() {
	c.Helper()
	c.await("3 of 3 in the quorum", admin+"status")
	c.await(`"health":"ok"`, admin+"status --json | tr -d ' '")
	c.awaitReady("node1", "node2", "node3")
}

// longestPause is what a pod may have to wait while a majority of the servers runs.
const longestPause = 15 * time.Second

// underLoad runs work while the pod "logger" writes. It must get no error and lose no record.
func (c cluster) underLoad(what string, work func()) {
	c.Helper()
	l := c.logger("logger")
	l.progress()
	work()
	r := l.progress()
	if len(r.Errors) > 0 {
		c.Fatalf("%s: the logger got %q", what, r.Errors)
	}
	if r.Pause > longestPause {
		c.Errorf("%s: a write and fsync took %v", what, r.Pause)
	}
	c.sh(inPod("b", fmt.Sprint("workload check /data/sub ", r.Records)))
	c.Logf("%s: longest write and fsync %v", what, r.Pause.Round(time.Millisecond))
}

func upgradeServers(c cluster) {
	const minReady = 5 * time.Second
	c.underLoad("upgrade of the servers", func() {
		c.sh("helm upgrade capstan ./chart -n capstan --reuse-values " +
			"--set servers.imageTag=$(helm show chart chart | sed -n 's/^appVersion: //p' | tr -d '\"') " +
			fmt.Sprint("--set servers.metrics.port=9283,servers.minReadySeconds=", minReady.Seconds()))
		c.awaitRollout()
	})
	pods := c.servers()
	for i, p := range pods[1:] {
		// The API has whole seconds.
		started := pods[i].Status.ContainerStatuses[0].State.Running.StartedAt
		if waited := p.Metadata.CreationTimestamp.Sub(started); waited < minReady-time.Second {
			c.Errorf("the server on %s was replaced %v after the start of that on %s", p.Spec.NodeName, waited, pods[i].Spec.NodeName)
		}
	}
	c.awaitHealthy()
	for n := 1; n <= len(pods); n++ {
		c.await(fmt.Sprintf(`daemon="mds.node%d"`, n), fmt.Sprintf("busybox wget -qO- http://192.0.2.%d:9283/metrics", n))
	}
}

func drainWithDeadDisk(c cluster) {
	// Only the servers are evicted, since the other pods of this test have no controller.
	const drain = "kubectl drain --pod-selector app.kubernetes.io/component=server "
	osd := c.sh("ls -d node3/lib/capstan/osd.*")
	c.underLoad("a dead disk and a drain", func() {
		var status struct{ PID json.Number }
		command := "capstan daemon --conf node3/lib/capstan/capstan.conf " + path.Base(osd) + " status --json"
		c.must(json.Unmarshal([]byte(c.sh(command)), &status))
		c.sh("cd " + osd + "/store; mv block away")
		c.sh(killInServer("node3", status.PID.String()))
		c.awaitReady("node1", "node2")

		c.await("0", "kubectl -n capstan get pdb capstan-server -o jsonpath={.status.disruptionsAllowed}")
		c.fails("disruption budget", drain+"--timeout 2s node2")
		c.sh("kubectl uncordon node2")
		c.sh(drain + "node3")
		c.awaitReady("node1", "node2")

		c.sh("(cd " + osd + "/store; mv away block); kubectl uncordon node3")
		c.awaitHealthy()
	})
}

// killInServer kills a process by its id in the container of a node's server.
func killInServer(node, pid string) string {
	id := "$(kubectl get" + serverPods + " --field-selector spec.nodeName=" + node +
		" -o jsonpath='{.items[0].status.containerStatuses[0].containerID}' | cut -d/ -f3)"
	return "export id=" + id + "; " + onNode(node, strings.Join([]string{
		`init=$(ctr -n k8s.io tasks ls | grep $id | tr -s " " | cut -d" " -f2)`,
		"nsenter -t $init -p bash -c \"kill -9 " + pid + "\"",
	}, "; "))
}
