package kube

import (
	"fmt"
	"strings"
	"time"
)

// withMount runs a script while the whole file system is mounted at mnt, outside Kubernetes.
func withMount(script string) string {
	return "mkdir -p mnt; " + admin + "mount mnt; trap 'capstan umount mnt' EXIT\n" + script
}

func (c cluster) volumeOf(claim string) string {
	c.Helper()
	return c.sh("kubectl get pvc " + claim + " -o jsonpath={.spec.volumeName}")
}

func (c cluster) awaitNoVolumes() {
	c.Helper()
	c.await("[]", "kubectl get pv -o jsonpath={.items}")
	c.await("none", withMount(`[ -z "$(ls -A mnt/volumes)" ] && echo none`))
}

func volumeSnapshot(name, claim string) string {
	return fmt.Sprintf(`{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: %s},
  spec: {source: {persistentVolumeClaimName: %s}}}`, name, claim)
}

func claimOfSnapshot(name, snapshot string) string {
	return claimFrom(name, "apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: "+snapshot)
}

// adoptDirectory has a pod and a plain mount share a directory, which outlives the policy Delete.
func adoptDirectory(c cluster) {
	c.sh(withMount("mkdir -p mnt/sets; mkdir -m 777 mnt/sets/live; echo hello >mnt/sets/live/greeting"))
	c.sh(admin + "volume adopt live /sets/live")
	c.create(`{apiVersion: v1, kind: PersistentVolume,
  metadata: {name: live, annotations: {pv.kubernetes.io/provisioned-by: csi.capstan-fs.github.io}},
  spec: {accessModes: [ReadWriteMany], capacity: {storage: 32Mi}, persistentVolumeReclaimPolicy: Delete,
    csi: {driver: csi.capstan-fs.github.io, volumeHandle: live}}}`,
		claim("live", "", "ReadWriteMany"), pod{name: "holder", node: "node1", claim: "live", args: "hold, /data"}.manifest())
	c.awaitPods("holder")
	c.prints("hello", inPod("holder", "cat /data/greeting"))
	check := fmt.Sprint("workload/bin/workload check mnt/sets/live ", c.logger("holder").progress().Records)
	c.sh(withMount(check))
	c.sh("kubectl delete pod holder")
	c.await("[]", "kubectl get volumeattachments -o jsonpath={.items}")

	c.sh(withMount("mv mnt/sets/live mnt/sets/moved; mkdir mnt/sets/live"))
	c.create(pod{name: "late", node: "node2", claim: "live"}.manifest())
	c.await("is now another directory than the adopted one", "kubectl events --for pod/late")
	c.sh(withMount("rmdir mnt/sets/live; mv mnt/sets/moved mnt/sets/live"))
	c.awaitPods("late")

	c.sh("kubectl delete pod/late pvc/live")
	c.awaitNoVolumes()
	c.prints("0:0 777\ngreeting\nlock\nlog", withMount("stat -c '%u:%g %a' mnt/sets/live; ls mnt/sets/live"))
}

// chooseAndChange makes a claim in another pool, and changes its limits under a running pod.
func chooseAndChange(c cluster) {
	c.sh(admin + "pool create fast size=2 pg_num=4; " + admin + "fs add-data-pool fast")
	c.create(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: fast},
  provisioner: csi.capstan-fs.github.io, parameters: {pool: fast, objectSize: 1Mi}}`,
		`{apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: small},
  driverName: csi.capstan-fs.github.io, parameters: {maxFiles: "3", maxBytesPerSecond: 1Mi, stripeCount: "2"}}`,
		claim("tuned", "fast", "ReadWriteOnce"), pod{name: "tuned", node: "node1", claim: "tuned"}.manifest())
	c.awaitPods("tuned")
	c.sh(inPod("tuned", "echo x >/data/before"))

	c.sh(`kubectl patch pvc tuned -p '{"spec": {"volumeAttributesClassName": "small"}}'`)
	patched := time.Now()
	c.await("small", "kubectl get pvc tuned -o jsonpath={.status.currentVolumeAttributesClassName}")
	c.await(`"clients": 1`, admin+"rate ls --json")
	c.Logf("the mount follows the new rate limit after %v", time.Since(patched))
	c.sh(inPod("tuned", "echo x >/data/after"))
	c.fails("quota exceeded", inPod("tuned", "touch /data/third"))

	layout := "getfattr --only-values -n ceph.file.layout mnt/volumes/" + c.volumeOf("tuned")
	c.prints("stripe_unit=1048576 stripe_count=1 object_size=1048576 pool=fast", withMount(layout+"/before"))
	c.prints("stripe_unit=1048576 stripe_count=2 object_size=1048576 pool=fast", withMount(layout+"/after"))
	c.sh("kubectl delete pod/tuned pvc/tuned")
	c.awaitNoVolumes()
}

// backUpAndRestore does what backup tools do: it reads a snapshot, and restores it at its restoreSize.
func backUpAndRestore(c cluster) {
	c.create(claim("app", "capstan", "ReadWriteOnce"))
	c.await("Bound", "kubectl get pvc app -o jsonpath={.status.phase}")
	c.sh(withMount("cd mnt/volumes/" + c.volumeOf("app") + "; echo old >note; setfacl -m u:1001:r note; cd -"))
	c.create(volumeSnapshot("nightly", "app"))
	c.await("true", "kubectl get volumesnapshot nightly -o jsonpath={.status.readyToUse}")
	c.sh(withMount("echo new >mnt/volumes/" + c.volumeOf("app") + "/note"))

	size := c.sh("kubectl get volumesnapshot nightly -o jsonpath={.status.restoreSize}")
	c.create(strings.Replace(claimOfSnapshot("backup", "nightly"), "ReadWriteOnce", "ReadOnlyMany", 1),
		strings.Replace(claimOfSnapshot("again", "nightly"), "32Mi", fmt.Sprintf("%q", size), 1),
		pod{name: "backup", node: "node2", claim: "backup"}.manifest(), pod{name: "again", node: "node1", claim: "again"}.manifest())
	c.awaitPods("backup again")
	c.prints("old", inPod("again", "cat /data/note; echo more >/data/room"))
	c.sh(withMount("test -L mnt/volumes/" + c.volumeOf("backup"))) // a record, and no clone

	c.sh("kubectl delete pod/again pvc/again pvc/app volumesnapshot/nightly")
	c.await("gone", withMount(`ls -d mnt/volumes/.deleted.*; left=$(ls -A mnt/volumes/.removed.pvc-*); [ -z "$left" ] && echo gone`))
	c.prints("old", inPod("backup", "cat /data/note"))
	c.fails("Read-only file system", inPod("backup", "touch /data/new"))
	c.sh("kubectl delete pod/backup pvc/backup")
	c.awaitNoVolumes()
}

// abandonClone deletes a claim while its controller is down, so that nobody repeats the call.
func abandonClone(c cluster) {
	const scale = "kubectl -n capstan scale deploy/capstan-controller --replicas "
	c.create(claim("many", "capstan", "ReadWriteOnce"))
	c.await("Bound", "kubectl get pvc many -o jsonpath={.status.phase}")
	source := "mnt/volumes/" + c.volumeOf("many")
	c.sh(withMount("seq -f " + source + "/%g 2000 | xargs touch"))
	c.sh(admin + "rate set key admin.kubernetes --ops 30")
	c.create(claimFrom("abandoned", "kind: PersistentVolumeClaim, name: many"))
	c.await("/.snap/clone-", admin+"snap ls --quick")

	c.sh(scale + "0; kubectl -n capstan wait --timeout 2m --for delete pod -l app.kubernetes.io/component=controller")
	c.sh(admin + "rate rm key admin.kubernetes; kubectl delete pvc abandoned")
	c.sh(withMount("ls -d mnt/volumes/.clone.* " + source + "/.snap/clone-*"))
	c.sh(scale + "1")
	c.await("clean", withMount("ls -A mnt/volumes "+source+"/.snap | grep clone || echo clean"))
	c.sh("kubectl delete pvc many")
	c.awaitNoVolumes()
}
