package kube

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// BenchmarkKubernetes logs the time from a claim to its running pod, and the memory of idle mounts.
func BenchmarkKubernetes(b *testing.B) {
	const timed, volumes = 7, 50
	c := needKubernetes(b)
	c.installWithServers()
	var times []time.Duration
	for i := range timed {
		name, began := fmt.Sprint("v", i), time.Now()
		c.create(claim(name, "capstan", "ReadWriteMany"), pod{name: name, node: "node1", claim: name}.manifest())
		c.awaitPods(name)
		times = append(times, time.Since(began).Round(100*time.Millisecond))
		if i == 0 {
			logMemory(c, 1)
		}
	}
	slices.Sort(times)
	c.Log("claim to running pod:", times)

	var manifests, sources, mounts []string
	for i := timed; i < volumes; i++ {
		manifests = append(manifests, claim(fmt.Sprint("v", i), "capstan", "ReadWriteMany"))
		sources = append(sources, fmt.Sprintf("{name: v%d, persistentVolumeClaim: {claimName: v%[1]d}}", i))
		mounts = append(mounts, fmt.Sprintf("{name: v%d, mountPath: /v%[1]d}", i))
	}
	began := time.Now()
	c.create(append(manifests, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: many}, spec: {
  nodeSelector: {kubernetes.io/hostname: node1}, volumes: [%s],
  containers: [{name: main, image: "localhost/workload:test", volumeMounts: [%s]}]}}`,
		strings.Join(sources, ","), strings.Join(mounts, ",")))...)
	c.awaitPods("many")
	c.Logf("%d claims to one running pod: %v", len(mounts), time.Since(began).Round(time.Second))
	logMemory(c, volumes)
	c.sh("kubectl delete pods,pvc --all --wait=false")
	c.await("[]", "kubectl get pv -o jsonpath={.items}")
}

// logMemory sums up the mount processes of node1 and their guards.
func logMemory(c cluster, volumes int) {
	time.Sleep(20 * time.Second)
	c.Logf("MiB per volume with %d mounted: %s", volumes, c.sh(fmt.Sprintf(`
		for pid in $(cat /sys/fs/cgroup/node1/capstan-mounts/cgroup.procs); do cat /proc/$pid/smaps_rollup; done |
		awk '/^(Rss|Pss|Anonymous):/ { kb[$1] += $2 } END { for (k in kb) printf "%%s %%.1f ", k, kb[k] / 1024 / %d }'`, volumes)))
}
