package kube

import "fmt"

const inServer = "kubectl -n capstan exec capstan-server-node1-0 -- capstan "

// storeSecrets puts the lines of local files into the Secret of the disks.
func (c cluster) storeSecrets(files string) {
	c.Helper()
	c.sh("cat " + files + ` >secret
		kubectl -n capstan create secret generic disks --from-file secret --dry-run=client -o yaml | kubectl apply --validate=false -f -`)
}

// encryptServers converts the running servers, and rotates their secret. The steps that follow run
// on encrypted disks, and with a new CA.
func encryptServers(c cluster) {
	const marker = "marker-of-a-name"
	const search = "sync; grep -la " + marker + " node?/disk.img || true"
	c.sh(inPod("a", "echo text | dd conv=fsync of=/data/"+marker))
	c.await("node3", search)

	c.sh("capstan encryption new-secret >first; capstan encryption new-secret >second")
	c.storeSecrets("first")
	c.underLoad("conversion", func() {
		c.sh("helm upgrade capstan ./chart -n capstan --reuse-values --set servers.encryptionSecret=disks")
		c.awaitRollout()
		c.Log(c.sh(inServer + "encryption convert"))
	})
	c.await("9 of 9 places are encrypted", inServer+"encryption status")

	c.storeSecrets("second first")
	c.sh("kubectl annotate" + serverPods + " secrets=two") // kubelet refreshes the volumes of a changed pod at once
	c.await("9 key files were changed", inServer+"encryption rotate")
	c.storeSecrets("second")
	c.awaitHealthy()

	// The controller must follow its Secret to the new CA.
	c.sh("kubectl -n capstan annotate pods -l app.kubernetes.io/component=controller ca=new")
	c.await("node3", "kubectl -n capstan exec deploy/capstan-controller -c driver -- capstan server ls")

	c.sh(inPod("a", fmt.Sprintf("echo text | dd conv=fsync of=/data/later-%s", marker)))
	c.prints("", "sync; grep -la -e later-"+marker+" -f first -f second node?/disk.img || true")
}
