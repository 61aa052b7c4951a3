package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// patience bounds each command.
const patience = 4 * time.Minute

// cluster drives Kubernetes with the commands that a user would type.
type cluster struct{ testing.TB }

func needKubernetes(t testing.TB) cluster {
	if os.Getenv("CAPSTAN_KUBE") == "" {
		t.Skip("runs under make kube-test")
	}
	t.Cleanup(func() {
		if t.Failed() {
			out, err := run("", `kubectl get pods,pvc,volumeattachments -A -o wide
				kubectl get events -A --field-selector type=Warning,reason!=MissingClusterDNS | tail -n 30
				kubectl -n capstan get statefulsets,pdb
				tail -n 15 log/node?/pods/*/{driver,server}/* node?/lib/capstan-csi/*/volumes/*/mount.log`)
			t.Log(out, err)
		}
	})
	return cluster{t}
}

func run(input, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", script)
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = strings.NewReader(input), &stderr, 10*time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", script, err, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (c cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c cluster) sh(script string) string {
	c.Helper()
	out, err := run("", script)
	if err != nil {
		c.Fatal(err, out)
	}
	return out
}

func (c cluster) prints(want, script string) {
	c.Helper()
	if got := c.sh(script); got != want {
		c.Fatalf("%s\nprints %q, want %q", script, got, want)
	}
}

func (c cluster) fails(want, script string) {
	c.Helper()
	if _, err := run("", script); err == nil || !strings.Contains(err.Error(), want) {
		c.Fatalf("%s\nends with %v, want %q", script, err, want)
	}
}

// await repeats a script until it succeeds with want in its output.
func (c cluster) await(want, script string) {
	c.Helper()
	testkit.Await(c.TB, script, func() error {
		out, err := run("", script)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%s\nprints %q, want %q", script, out, want)
		}
		return err
	})
}

func inPod(pod, script string) string {
	return fmt.Sprintf("kubectl exec %s -- sh -ec '%s'", pod, script)
}

func onNode(node, script string) string {
	return fmt.Sprintf("p=$(cat %s.pid); nsenter -t $p -m -n -C --pid=/proc/$p/ns/pid_for_children bash -ec '%s'", node, script)
}

// admin runs capstan against the servers of the chart.
const admin = "CAPSTAN_CONF=node1/lib/capstan/capstan.conf capstan "

func (c cluster) helmInstall(release, flags string) {
	c.Helper()
	c.sh("helm install " + release + " ./chart -n capstan --create-namespace --wait " +
		`--set 'controller.nodeSelector.kubernetes\.io/hostname=node1' ` + flags)
}

func (c cluster) installWithServers() {
	c.Helper()
	c.helmInstall("capstan", "--set 'servers.nodes={node1,node2,node3}' "+
		"--set servers.osdSize=2GiB,servers.minReadySeconds=0,servers.imageTag=next,node.cacheDir=/var/lib/capstan-csi/cache,node.cacheSize=1Gi")
}

func (c cluster) create(manifests ...string) {
	c.Helper()
	_, err := run("---\n"+strings.Join(manifests, "\n---\n"), "kubectl create --validate=false -f -")
	c.must(err)
}

func (c cluster) awaitPods(names string) {
	c.Helper()
	c.sh("kubectl wait --timeout 1h --for condition=Ready pod " + names)
}

func claim(name, class, mode string) string {
	return fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s},
  spec: {storageClassName: %q, accessModes: [%s], resources: {requests: {storage: 32Mi}}}}`, name, class, mode)
}

// pod runs the workload without root, with a claim at /data.
type pod struct {
	name, node, claim, subPath, args string
	user, group                      int // added to 1000, and to the fsGroup 2000
}

func (p pod) manifest() string {
	return fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {
  nodeSelector: {kubernetes.io/hostname: %s}, restartPolicy: Never,
  securityContext: {runAsNonRoot: true, runAsUser: %d, runAsGroup: %[3]d, fsGroup: %[7]d},
  volumes: [{name: data, persistentVolumeClaim: {claimName: %[4]s}}],
  containers: [{name: main, image: "localhost/workload:test", args: [%s],
    volumeMounts: [{name: data, mountPath: /data, subPath: %q}]}]}}`,
		p.name, p.node, 1000+p.user, p.claim, p.args, p.subPath, 2000+p.group)
}

const mountStatus = "capstan daemon $(findmnt -ln -t fuse.capstan -o TARGET | grep globalmount) status --json"

// mountProcess describes the only volume that is staged on node1.
func (c cluster) mountProcess() (pid, path string) {
	c.Helper()
	var status struct {
		PID        json.Number
		Mountpoint string
	}
	c.must(json.Unmarshal([]byte(c.sh(onNode("node1", mountStatus))), &status))
	return status.PID.String(), status.Mountpoint
}
