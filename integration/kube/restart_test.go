package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// logger is a pod that runs `workload hold`.
type logger struct {
	cluster
	url string
}

type report struct {
	Records int
	Errors  []string
	Pause   time.Duration
}

func (c cluster) logger(pod string) logger {
	return logger{c, "http://" + c.sh("kubectl get -o jsonpath={.status.podIP} pod "+pod) + ":8080"}
}

func (l logger) report() (r report) {
	testkit.Await(l.TB, "a report of the workload", func() error {
		resp, err := (&http.Client{Timeout: patience}).Get(l.url)
		if err != nil {
			return err
		}
		return errors.Join(json.NewDecoder(resp.Body).Decode(&r), resp.Body.Close())
	})
	return r
}

// progress waits for new records, and reports what has happened since the last call.
func (l logger) progress() report {
	sum := l.report()
	goal := sum.Records + 3
	testkit.Await(l.TB, "progress of the workload", func() error {
		r := l.report()
		sum = (report{r.Records, append(sum.Errors, r.Errors...), max(sum.Pause, r.Pause)})
		if r.Records < goal {
			return fmt.Errorf("the logger is stuck: %+v", r)
		}
		return nil
	})
	return sum
}

func restarts(c cluster) {
	c.create(pod{name: "logger", node: "node1", claim: "shared", subPath: "sub", args: "hold, /data"}.manifest())
	c.awaitPods("logger")
	l := c.logger("logger")
	survives := func(what string, restart func(cluster)) {
		before := l.progress()
		restart(c)
		r := l.progress()
		if len(before.Errors) > 0 || len(r.Errors) > 0 {
			c.Fatalf("%s: the logger got %q before and %q after", what, before.Errors, r.Errors)
		}
		c.sh(inPod("b", fmt.Sprint("workload check /data/sub ", r.Records)))
		c.Logf("%s: longest write and fsync %v", what, r.Pause.Round(time.Millisecond))
	}
	survives("no restart", func(cluster) {})
	survives("kill -9 of the driver", killDriver)
	survives("deletion of the driver's pod", deleteDriverPod)
	survives("kill -9 of kubelet", killKubelet)
	survives("upgrade of the driver", upgradeDriver)
	survives("kill -9 of the mount process", killMount)
}

const (
	driverPod    = " -n capstan pods -l app.kubernetes.io/component=node --field-selector spec.nodeName=node1"
	driverStatus = "kubectl get" + driverPod + " -o jsonpath='{.items[0].status.containerStatuses[0]"
)

func killDriver(c cluster) {
	id := c.sh(driverStatus + ".containerID}' | cut -d/ -f3")
	c.sh(onNode("node1", "ctr -n k8s.io tasks kill --all --signal KILL "+id))
	c.await("1", driverStatus+".restartCount}'")
	c.await("true", driverStatus+".ready}'")
}

func deleteDriverPod(c cluster) {
	c.sh("kubectl delete" + driverPod)
	c.await("true", driverStatus+".ready}'")
}

// killKubelet also checks that the new kubelet and the new driver can publish the running mount.
func killKubelet(c cluster) {
	c.sh(onNode("node1", "kill -9 $(cat /run/kubelet.pid)"))
	c.create(pod{name: "late", node: "node1", claim: "shared"}.manifest())
	c.awaitPods("late")
	c.prints("one\ntwo", inPod("late", "cat /data/note"))
}

func upgradeDriver(c cluster) {
	c.sh("helm upgrade capstan ./chart -n capstan --reuse-values --set image.tag=next --wait")
	next := c.sh("sha256sum capstan/bin/capstan | cut -c1-16")
	c.await("["+strings.TrimSpace(strings.Repeat(next+" ", 4))+"]", `echo "[$(basename -a node?/lib/capstan-csi/*/bin/* | xargs)]"`)
	pid, _ := c.mountProcess()
	c.prints("next", onNode("node1", "tail -c 5 /proc/"+pid+"/exe"))
}

func killMount(c cluster) {
	pid, _ := c.mountProcess()
	c.sh(onNode("node1", "kill -9 "+pid))
	c.await(`"generation":2`, onNode("node1", mountStatus)+" | tr -d ' '") // the upgrade was the first successor
}
