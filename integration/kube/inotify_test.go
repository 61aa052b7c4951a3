package kube

// watchOtherNodes has pods on one node hear of another host's changes: through a StorageClass, in a
// subPath, and in a read-only volume.
func watchOtherNodes(c cluster) {
	c.sh(withMount("mkdir -p mnt/sets; mkdir -m 777 mnt/sets/config"))
	c.sh(admin + "volume adopt config /sets/config --ro")
	c.create(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: watched},
  provisioner: csi.capstan-fs.github.io, mountOptions: [inotify]}`,
		`{apiVersion: v1, kind: PersistentVolume,
  metadata: {name: config, annotations: {pv.kubernetes.io/provisioned-by: csi.capstan-fs.github.io}},
  spec: {accessModes: [ReadOnlyMany], capacity: {storage: 32Mi}, persistentVolumeReclaimPolicy: Delete,
    mountOptions: [inotify], csi: {driver: csi.capstan-fs.github.io, volumeHandle: config}}}`,
		claim("inbox", "watched", "ReadWriteMany"), claim("config", "", "ReadOnlyMany"),
		pod{name: "writer", node: "node2", claim: "inbox"}.manifest(),
		pod{name: "whole", node: "node1", claim: "inbox", args: "watch, /data"}.manifest(),
		pod{name: "part", node: "node1", claim: "inbox", subPath: "sub", args: "watch, /data"}.manifest(),
		pod{name: "config", node: "node1", claim: "config", args: "watch, /data"}.manifest())
	c.awaitPods("writer whole part config")

	for watcher, elsewhere := range map[string]func(script string) string{
		"whole":  func(script string) string { return inPod("writer", "cd /data; "+script) },
		"part":   func(script string) string { return inPod("writer", "cd /data/sub; "+script) },
		"config": func(script string) string { return withMount("(cd mnt/sets/config; " + script + ")") },
	} {
		events := "kubectl logs " + watcher
		c.await("watching", events)
		c.sh(elsewhere("echo one >note"))
		c.await("CREATE /data/note", events)
		c.await("WRITE /data/note", events)
		c.prints("one", inPod(watcher, "cat /data/note"))
		c.sh(elsewhere("rm note"))
		c.await("REMOVE /data/note", events)
	}
	c.fails("Read-only file system", inPod("config", "touch /data/new"))
	c.sh("kubectl delete pods writer whole part config; kubectl delete pvc inbox config")
	c.awaitNoVolumes()
}
