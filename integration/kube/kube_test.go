package kube

import (
	"encoding/json"
	"fmt"
	"strconv"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// Each step builds on those before it.
func TestKubernetes(t *testing.T) {
	needKubernetes(t)
	runSteps(t, []step{
		{"install", install},
		{"two pods share a claim", shareClaim},
		{"quota and expansion", fillAndExpand},
		{"the kernel caches stats", cachedStats},
		{"restarts", restarts},
		{"upgrade of the servers", upgradeServers},
		{"drain with a dead disk", drainWithDeadDisk},
		{"encryption with a Secret", encryptServers},
		{"space returns", deleteClaim},
		{"a database from a snapshot and from a clone", restoreDatabase},
		{"an adopted directory", adoptDirectory},
		{"inotify across nodes", watchOtherNodes},
		{"pool, layout and changed limits", chooseAndChange},
		{"backup from a snapshot", backUpAndRestore},
		{"an abandoned clone", abandonClone},
		{"PostgreSQL from a group snapshot", recoverPostgres},
		{"S3 gateways", serveS3},
		{"static volume after a restart of the servers", staticVolume},
		{"bad parameter", badParameter},
		{"outside cluster", outsideCluster},
		{"nothing tried to leave the network", stayedInside},
		{"lost node", loseNode},
	})
}

type step struct {
	name string
	run  func(cluster)
}

func runSteps(t *testing.T, steps []step) {
	for _, step := range steps {
		if !t.Run(step.name, func(t *testing.T) { step.run(cluster{t}) }) {
			return
		}
	}
}

func install(c cluster) {
	c.fails("set either cluster.secret", "helm template ./chart")
	const render = "helm template ./chart --set 'servers.nodes={a,b,c}',servers.metrics.rules=true"
	c.prints(c.sh(render), render)
	c.await("alert: CapstanNoQuorum", render)
	c.installWithServers()
	c.await("192.0.2.3:6789", `kubectl -n capstan get secret capstan-admin -o jsonpath='{.data.capstan\.conf}' | base64 -d | grep mon_addrs`)
	c.await("node3", "kubectl -n capstan exec deploy/capstan-controller -c driver -- capstan server ls")
	c.awaitHealthy()
}

func shareClaim(c cluster) {
	c.create(claim("shared", "capstan", "ReadWriteMany"),
		pod{name: "a", node: "node1", claim: "shared"}.manifest(),
		pod{name: "b", node: "node2", claim: "shared", user: 1}.manifest())
	c.awaitPods("a b")
	c.sh(inPod("a", "umask 007; echo one >/data/note"))
	c.sh(inPod("b", "echo two >>/data/note"))
	c.prints("one\ntwo\n1000:2000", inPod("a", "cat /data/note; stat -c %u:%g /data/note"))
	// What a pod reads also goes to its node's disk cache.
	c.sh(inPod("a", "dd if=/dev/urandom bs=100k count=1 conv=fsync of=/data/sample"))
	c.await("cached", inPod("a", "touch /data/sample")+" && "+inPod("b", "cat /data/sample >/dev/null")+" && "+
		onNode("node2", "ls /var/lib/capstan-csi/cache/capstan-0/*/* >/dev/null && echo cached"))
	c.sh(inPod("a", "rm /data/sample"))
}

func fillAndExpand(c cluster) {
	const size = `echo $(($(stat -f -c "%b*%S" /data) >> 20))Mi`
	c.prints("32Mi", inPod("a", size))
	for _, pod := range []string{"a", "b"} {
		c.fails("quota exceeded", inPod(pod, "dd if=/dev/urandom bs=1M count=40 of=/data/"+pod))
	}
	c.sh(`kubectl patch pvc shared -p '{"spec": {"resources": {"requests": {"storage": "128Mi"}}}}'`)
	c.await("128Mi", "kubectl get pvc shared -o jsonpath={.status.capacity.storage}")
	for _, pod := range []string{"a", "b"} {
		c.await("128Mi", inPod(pod, size))
		c.sh(inPod(pod, "dd if=/dev/urandom bs=1M count=40 conv=fsync of=/data/"+pod))
	}
}

// cachedStats counts the reads of the mount process: each request of the kernel takes one.
func cachedStats(c cluster) {
	const calls = 100_000
	pid, path := c.mountProcess()
	reads := func() int {
		n, err := strconv.Atoi(c.sh(onNode("node1", `sed -n "s/syscr: //p" /proc/`+pid+"/io")))
		c.must(err)
		return n
	}
	testkit.Await(c.TB, "cached stats", func() error {
		before := reads()
		took := c.sh(inPod("a", fmt.Sprint("cd /data; workload stat note ", calls)))
		if n := reads() - before; n > calls/100 {
			return fmt.Errorf("%d stats in a pod caused %d reads", calls, n)
		}
		c.Logf("a stat takes %s in the pod and %s on its node", took,
			c.sh(onNode("node1", fmt.Sprint("cd ", path, "; $CAPSTAN_KUBE/workload/bin/workload stat note ", calls))))
		return nil
	})
}

func deleteClaim(c cluster) {
	const metrics = "kubectl get --raw /api/v1/nodes/node2/proxy/metrics | grep ^kubelet_volume_stats"
	const labels = `{namespace="default",persistentvolumeclaim="shared"} `
	c.await("capacity_bytes"+labels+"1.34217728e+08", metrics)
	c.await("health_status_abnormal"+labels+"0", metrics)

	used := func() (bytes int) {
		var status struct{ OSDs []struct{ Used int } }
		c.must(json.Unmarshal([]byte(c.sh(admin+"status --json")), &status))
		for _, osd := range status.OSDs {
			bytes += osd.Used
		}
		return bytes
	}
	before := used()
	c.sh("kubectl delete pods,pvc --all")
	testkit.Await(c.TB, "free space", func() error {
		if freed := before - used(); freed < 210<<20 {
			return fmt.Errorf("deleting three replicas of 80 MiB has freed %d MiB", freed>>20)
		}
		return nil
	})
	c.await("[]", "kubectl get pv -o jsonpath={.items}")
	c.prints("[]", admin+"volume ls --json")
	for _, node := range []string{"node1", "node2"} {
		c.await("populated 0", "cat /sys/fs/cgroup/"+node+"/capstan-mounts/cgroup.events")
		c.prints("", "ls "+node+"/lib/capstan-csi/*/volumes")
	}
}

func staticVolume(c cluster) {
	c.sh(admin + "volume create dataset --size 32MiB; mkdir -p mnt; " + admin + `mount --subdir /volumes/dataset mnt
		echo hello >mnt/greeting; capstan umount mnt`)
	c.sh("kubectl -n capstan delete pods -l app.kubernetes.io/component=server")
	c.create(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: dataset}, spec: {
  accessModes: [ReadOnlyMany], capacity: {storage: 32Mi},
  csi: {driver: csi.capstan-fs.github.io, volumeHandle: dataset}}}`,
		claim("dataset", "", "ReadOnlyMany"), pod{name: "reader", node: "node1", claim: "dataset"}.manifest())
	c.awaitPods("reader")
	c.prints("hello", inPod("reader", "cat /data/greeting"))
	c.fails("Read-only file system", inPod("reader", "touch /data/new"))
	c.sh("kubectl delete pod/reader pvc/dataset --wait=false")
}

func badParameter(c cluster) {
	c.create(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: typo},
  provisioner: csi.capstan-fs.github.io, parameters: {maxfiles: "10"}}`, claim("typo", "typo", "ReadWriteOnce"))
	c.await(`unknown StorageClass parameter "maxfiles": Capstan has`, "kubectl events --for pvc/typo")
	c.sh("kubectl delete pvc typo")
}

func outsideCluster(c cluster) {
	c.sh(`capstan init --advertise 192.0.2.254
		capstan server --osd-size 1GiB >/var/log/capstan-server.log 2>&1 &`)
	const conf = " --conf /var/lib/capstan/capstan.conf"
	c.await("", "capstan kube ready"+conf)
	c.sh("capstan auth create kubernetes --role admin --out capstan.conf" + conf)
	c.sh("kubectl -n capstan create secret generic outside --from-file capstan.conf")
	c.helmInstall("outside", "--set cluster.secret=outside,driverName=outside.test,storageClass.name=outside")
	c.create(claim("single", "outside", "ReadWriteOncePod"),
		pod{name: "old", node: "node2", claim: "single", args: "hold, /data"}.manifest())
	c.awaitPods("old")
	c.sh(inPod("old", "echo saved | dd conv=fsync of=/data/note"))
}

func stayedInside(c cluster) {
	const count = `nstat -asz IpOutNoRoutes UdpOutDatagrams | grep -cE "^\w+ +0 "`
	for _, script := range []string{count, onNode("node1", count), onNode("node2", count), onNode("node3", count)} {
		c.prints("2", script)
	}
}

// loseNode cuts a node off from Kubernetes but not from Capstan. Its pod keeps writing and keeps its
// locks, so only fencing lets the volume move.
func loseNode(c cluster) {
	old := c.logger("old")
	old.progress()
	c.sh("ip rule add from 10.96.0.1 to 192.0.2.2 blackhole")
	c.sh(onNode("node2", "ip route replace blackhole 10.96.0.1"))
	c.sh(`kubectl taint node node2 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute
		kubectl delete pod old --force --ignore-not-found # as Kubernetes does once the node is NotReady`)
	c.create(pod{name: "new", node: "node1", claim: "single", args: "hold, /data"}.manifest())
	c.awaitPods("new")
	last := old.report().Records

	if r := c.logger("new").progress(); len(r.Errors) > 0 {
		c.Fatal("the new pod cannot write: ", r.Errors)
	}
	c.prints("saved", inPod("new", fmt.Sprint("cat /data/note; workload check /data ", last)))
	testkit.Await(c.TB, "an error on the lost node", func() error {
		r := old.report()
		if r.Records != last {
			c.Fatalf("the lost node wrote %d records after its volume had moved", r.Records-last)
		}
		if len(r.Errors) == 0 {
			return fmt.Errorf("the lost node gets no error after record %d", last)
		}
		return nil
	})
}
