package kube

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestRoutine does to the servers what a platform team does to its nodes. The pods that check the data, and the
// controller, run on node1.
func TestRoutine(t *testing.T) {
	needKubernetes(t)
	runSteps(t, []step{
		{"install version 0.5.0", installReleased},
		{"upgrade in place", watched(upgradeInPlace)},
		{"add a node with other disks", watched(addNode)},
		{"a dead disk costs one OSD", watched(loseDisk)},
		{"remove a node", watched(removeNode)},
		{"reinstall a node", watched(reinstallNode)},
		{"replace the last of the first nodes", watched(replaceNode)},
		{"reboot a node", watched(rebootNode)},
		{"zones", watched(labelZones)},
		{"a reader and a clone", readAndClone},
		{"lose the namespace and the first node", loseNamespace},
		{"all addresses change", changeAddresses},
		{"restore the monitors", restoreMonitors},
		{"repair", repairInPod},
		{"find the volumes again", recreateVolumes},
	})
}

const (
	inController = "kubectl -n capstan exec deploy/capstan-controller -c driver -- capstan "
	helmUpgrade  = "helm upgrade capstan ./chart -n capstan --reuse-values "
	serverIDs    = "kubectl get" + serverPods + " -o jsonpath='{.items[*].metadata.uid}'"
	routineFlags = "--set servers.osdSize=512MiB,servers.minReadySeconds=0,servers.metrics.port=9283 "
)

func inServerOf(node string) string {
	return "kubectl -n capstan exec -i capstan-server-" + node + "-0 -- capstan "
}

func withNodes(nodes ...string) string {
	return "--set 'servers.nodes={" + strings.Join(nodes, ",") + "}' "
}

// watched runs a step under load, and checks that the budget allows no eviction which ok-to-stop refuses.
// Kubernetes learns of a failure only with the next probe, so a short disagreement is allowed.
func watched(work func(cluster)) func(cluster) {
	const probeLag = 30 * time.Second
	const disagreement = `[ "$(kubectl -n capstan get pdb capstan-server -o jsonpath={.status.disruptionsAllowed})" = 0 ] ||
		for node in $(kubectl get` + serverPods + ` -o jsonpath='{.items[*].spec.nodeName}' | xargs -n1 | sort -u); do
			` + inController + `server ok-to-stop $node | grep -A9 NOT || true
		done`
	return func(c cluster) {
		stop, stopped := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(stopped)
			for agreed := time.Now(); ; {
				if out, err := run("", disagreement); err != nil || out == "" {
					agreed = time.Now()
				} else if time.Since(agreed) > probeLag {
					c.Errorf("the budget allows an eviction, but %s", out)
				}
				select {
				case <-stop:
					return
				case <-time.After(5 * time.Second):
				}
			}
		}()
		defer func() {
			close(stop)
			<-stopped
		}()
		c.underLoad(c.Name(), func() { work(c) })
	}
}

// keeper is a pod that returns after a reboot, with its old VolumeAttachment.
func keeper() string {
	return strings.Replace(pod{name: "keeper", node: "node1", claim: "kept"}.manifest(), "Never", "Always", 1)
}

// installVersion installs a released chart, with the quota that it lacks, and starts the pods of underLoad.
func (c cluster) installVersion(version string, nodes ...string) {
	c.Helper()
	c.create(`{apiVersion: v1, kind: Namespace, metadata: {name: capstan}}`,
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: own, namespace: capstan}, spec: {hard: {pods: 99},
  scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: Exists}]}}}`)
	c.sh("helm install capstan ./chart-" + version + " -n capstan --wait " + routineFlags +
		withNodes(nodes...) + `--set 'controller.nodeSelector.kubernetes\.io/hostname=node1'`)
	c.create(claim("shared", "capstan", "ReadWriteMany"),
		pod{name: "b", node: "node1", claim: "shared", user: 1}.manifest(),
		pod{name: "logger", node: "node1", claim: "shared", subPath: "sub", args: "hold, /data"}.manifest())
	c.awaitPods("b logger")
}

func installReleased(c cluster) {
	c.installVersion("0.5.0", "node1", "node2", "node3")
	c.create(claim("kept", "capstan", "ReadWriteOnce"), keeper())
	c.awaitPods("keeper")
	c.sh(inPod("keeper", "echo precious | dd conv=fsync of=/data/note"))
	c.awaitHealthy()
}

func upgradeInPlace(c cluster) {
	c.sh(helmUpgrade + "--set image.tag=next --wait")
	c.awaitRollout()
	c.awaitReady("node1", "node2", "node3")
	c.prints("0", inController+"versions | grep -c 'needs upgrade' || true")
}

func addNode(c cluster) {
	c.sh(`./kube-cluster power_off 4
		mkdir -p node4/mnt/{a,b}; mkfs.ext4 -q node4/b.img 1G; mount -n -o loop node4/b.img node4/mnt/b
		mkdir node4/mnt/{a,b}/osd; truncate -s 512M node4/raw.img
		./kube-cluster power_on 4`)
	// The device goes when its last user does, which is this cluster's first process.
	device := c.sh("d=$(losetup -f --show node4/raw.img); sleep infinity <$d >/dev/null 2>&1 & sleep 1; losetup -d $d; echo $d")
	before := c.sh(serverIDs)
	c.sh(helmUpgrade + withNodes("node1", "node2", "node3", "node4") + "--set 'servers.nodeDisks.node4={/mnt/a/osd,/mnt/b/osd," + device + "}'")
	c.awaitReady("node1", "node2", "node3", "node4")
	if now := c.sh(serverIDs); !strings.HasPrefix(now, before) {
		c.Fatalf("the pods were %s, and are %s", before, now)
	}
	c.await("3 up", osdsUp("node4"))
}

func osdsUp(server string) string {
	return inController + `server ls --json | tr -d ' \n' | grep -oP '"name":"` + server + `".*?"osds_up":\K\d+' | sed 's/$/ up/'`
}

func loseDisk(c cluster) {
	const restart = "kubectl -n capstan delete pod capstan-server-node4-0"
	c.sh(onNode("node4", "umount -l /mnt/b") + "; " + restart)
	c.await("nothing is mounted at /mnt/b", "kubectl -n capstan logs capstan-server-node4-0")
	c.await("2 up", osdsUp("node4"))
	c.awaitReady("node1", "node2", "node3")
	c.sh(onNode("node4", "mount --bind "+c.sh("pwd")+"/node4/mnt/b /mnt/b"))
	c.await("3 up", osdsUp("node4"))
	c.awaitReady("node1", "node2", "node3", "node4")
}

// removeServer checks that nothing may stop while the cluster counts on a server that has no pod.
func (c cluster) removeServer(gone string, rest ...string) {
	c.Helper()
	c.await("capstan server rm "+gone, inServerOf(rest[0])+"kube ready --state-file /dev/shm/pod.json 2>&1 </dev/null || true")
	c.awaitReady()
	c.fails("disruption budget", "kubectl drain --dry-run=server --timeout 2s --pod-selector app.kubernetes.io/component=server "+
		rest[0])
	c.await("is removed", inServerOf(rest[0])+"server rm "+gone+" </dev/null")
	c.awaitReady(rest...)
}

func removeNode(c cluster) {
	c.fails("cannot stop now", helmUpgrade+withNodes("node1", "node4")+">&2")
	c.sh(helmUpgrade + withNodes("node1", "node3", "node4"))
	c.removeServer("node2", "node1", "node3", "node4")
}

func wipe(node string) string { return "find " + node + "/lib/capstan -mindepth 1 -delete" }

func reinstallNode(c cluster) {
	c.sh("./kube-cluster power_off 3; " + wipe("node3") + "; ./kube-cluster power_on 3")
	c.await("has taken the place of its former server", "kubectl -n capstan logs capstan-server-node3-0")
	c.await("", inServerOf("node3")+"kube ready </dev/null")
	c.awaitReady("node1", "node3", "node4")
	c.prints("node1\nnode3\nnode4", inController+"server ls | tail -n +2 | cut -d' ' -f1 | sort")
}

func replaceNode(c cluster) {
	c.sh(wipe("node2") + "; " + helmUpgrade + withNodes("node2", "node3", "node4"))
	c.await("1 up", osdsUp("node2"))
	c.removeServer("node1", "node2", "node3", "node4")
}

func rebootNode(c cluster) {
	c.sh("./kube-cluster power_off 4")
	c.await("0 up", osdsUp("node4"))
	c.sh("./kube-cluster power_on 4")
	c.await("", inServerOf("node4")+"kube ready </dev/null")
	c.awaitReady("node2", "node3", "node4")
}

func labelZones(c cluster) {
	c.sh("for n in 2 3 4; do kubectl label node node$n topology.kubernetes.io/zone=zone$n; done")
	c.sh(helmUpgrade + "--set servers.zoneLabel=topology.kubernetes.io/zone")
	c.awaitRollout()
	c.await("3", inController+`osd tree | grep -c '^ *zone[234] *zone'`)
}

func readAndClone(c cluster) {
	c.create(claim("source", "capstan", "ReadWriteMany"))
	c.await("Bound", "kubectl get pvc source -o jsonpath={.status.phase}")
	c.create(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: view}, spec: {
  accessModes: [ReadOnlyMany], capacity: {storage: 32Mi}, csi: {driver: csi.capstan-fs.github.io, volumeHandle: %s}}}`, c.volumeOf("source")),
		claim("view", "", "ReadOnlyMany"), pod{name: "reader", node: "node1", claim: "view"}.manifest())
	c.awaitPods("reader")
	c.create(pod{name: "writer", node: "node1", claim: "source"}.manifest())
	c.awaitPods("writer")
	c.sh(inPod("writer", "umask 077; busybox mkdir /data/dir; echo one >/data/dir/note"))
	c.fails("Read-only file system", inPod("reader", "touch /data/new"))

	c.create(claimFrom("clone", "kind: PersistentVolumeClaim, name: source"),
		pod{name: "clone", node: "node1", claim: "clone", user: 5, group: 5}.manifest())
	c.awaitPods("clone")
	c.prints("one\ntwo", inPod("clone", "echo two >>/data/dir/note; touch /data/dir/new; cat /data/dir/note"))
	c.sh("kubectl delete pod reader writer clone logger b; kubectl delete pvc/view pv/view")
}

func loseNamespace(c cluster) {
	c.sh("helm get values capstan -n capstan -o yaml >values.yaml; kubectl delete namespace capstan; " + wipe("node2"))
	c.sh("kubectl cordon node3 node4; helm install capstan ./chart -n capstan --create-namespace -f values.yaml")
	c.await("no cluster is created until", "kubectl -n capstan logs capstan-server-node2-0")
	c.sh("kubectl uncordon node3 node4")
	c.awaitReady("node2", "node3", "node4")
	c.await(c.volumeOf("kept"), inController+"volume ls")
	c.sh("kubectl -n capstan rollout status daemonset/capstan-node")
}

// changeAddresses also reboots the node of a pod whose VolumeAttachment is older than the namespace.
func changeAddresses(c cluster) {
	c.sh(`for n in 1 2 3 4; do ./kube-cluster power_off $n; echo 192.0.2.1$n >node$n.address; done
		for n in 1 2 3 4; do ./kube-cluster power_on $n; done`)
	c.await("192.0.2.14:6789", inController+"mon ls")
	c.awaitReady("node2", "node3", "node4")
	c.await("precious", inPod("keeper", "cat /data/note"))
}

func restoreMonitors(c cluster) {
	c.sh(inController + "mon backup - >monitors.backup")
	c.sh(helmUpgrade + "--set 'servers.idle={node2,node3,node4}'")
	var maps []string
	for _, node := range []string{"node2", "node3", "node4"} {
		c.await("servers.idle", "kubectl -n capstan logs --tail 1 capstan-server-"+node+"-0")
		c.sh(inServerOf(node) + "kube move mon." + node + " lost-monitor </dev/null")
		if node == "node2" {
			continue
		}
		for _, osd := range strings.Fields(c.sh("cd " + node + "/lib/capstan; ls -d osd.*")) {
			c.sh(inServerOf(node) + "kube get " + osd + "/maps </dev/null | " + inServerOf("node2") + "kube put /tmp/" + osd)
			maps = append(maps, "/tmp/"+osd)
		}
	}
	c.sh(inServerOf("node2") + "kube put /tmp/backup <monitors.backup")
	c.sh(inServerOf("node2") + "mon restore /tmp/backup --data /var/lib/capstan/mon.node2 --maps " + strings.Join(maps, ",") + " </dev/null")
	c.sh(helmUpgrade + "--set-json 'servers.idle=[]'")
	c.awaitReady("node2", "node3", "node4")
	c.await("precious", inPod("keeper", "echo more | dd conv=fsync of=/data/more; cat /data/note"))
}

func repairInPod(c cluster) {
	c.await("clean", inController+"fsck --memory 256MiB")
	c.sh(helmUpgrade + "--set 'servers.idle={node3}'")
	c.await("servers.idle", "kubectl -n capstan logs --tail 1 capstan-server-node3-0")
	c.sh(inServerOf("node3") + "osd fsck /var/lib/capstan/$(cd node3/lib/capstan; ls -d osd.*) </dev/null")
	c.sh(helmUpgrade + "--set-json 'servers.idle=[]'")
	c.awaitReady("node2", "node3", "node4")

	c.sh(inController + "server stop-mds --all")
	c.sh(inServerOf("node2") + "fsck --repair --memory 256MiB </dev/null")
	c.sh(inController + "server start-mds --all")
	c.await("precious", inPod("keeper", "cat /data/note"))
}

// recreateVolumes leaves Kubernetes without its objects, as the loss of etcd does.
func recreateVolumes(c cluster) {
	name := c.volumeOf("source")
	c.sh(`kubectl delete pod keeper
		kubectl get pv -o name | xargs -n1 kubectl patch -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'
		kubectl delete pvc --all; kubectl delete pv --all`)
	c.sh(inController + "volume pvs | kubectl create -f -")
	c.create(claim("stranger", "capstan", "ReadWriteMany"), claim("source", "capstan", "ReadWriteMany"),
		pod{name: "again", node: "node1", claim: "source"}.manifest())
	c.awaitPods("again")
	c.prints(name, "kubectl get pvc source -o jsonpath={.spec.volumeName}")
	c.prints("one", inPod("again", "cat /data/dir/note"))
}
