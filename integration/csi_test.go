package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// csiDriver is a `capstan csi` process, and the calls that Kubernetes makes for a claim.
type csiDriver struct {
	spec.ControllerClient
	spec.NodeClient
	t                         *testing.T
	node, dir, conf, endpoint string
	use                       *spec.VolumeCapability
	kill                      func()
}

func startCSI(t *testing.T, c *harness.Cluster, node string) *csiDriver {
	if os.Geteuid() != 0 {
		harness.Missing(t, "root", "run the test as root")
	}
	d := &csiDriver{t: t, node: node, dir: leash.Dir(t, "csi"), conf: c.Conf(), use: &spec.VolumeCapability{
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}},
		AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER},
	}}
	d.endpoint = "unix://" + d.path("sock")
	d.start()
	t.Cleanup(func() { d.kill() })
	return d
}

func (d *csiDriver) path(name string) string { return filepath.Join(d.dir, name) }

func (d *csiDriver) start() {
	cmd := exec.Command(harness.Binary(d.t), "csi", "--endpoint", d.endpoint, "--node-id", d.node, "--conf", d.conf,
		"--cache-dir", d.path("cache"), "--cache-size", "1Gi")
	cmd.Stderr = d.t.Output()
	must(d.t, cmd.Start())
	conn, err := grpc.NewClient(d.endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(d.t, err)
	d.kill = func() {
		must(d.t, errors.Join(cmd.Process.Kill(), conn.Close()))
		_ = cmd.Wait() // reports the signal
	}
	testkit.Await(d.t, "the driver answers", func() bool { return exec.Command(harness.Binary(d.t), "kube", "probe", d.endpoint).Run() == nil })
	d.ControllerClient, d.NodeClient = spec.NewControllerClient(conn), spec.NewNodeClient(conn)
	must(d.t, csiErr(d.NodeGetInfo(d.t.Context(), &spec.NodeGetInfoRequest{})))
}

func csiErr[Reply any](_ Reply, err error) error { return err }

func (d *csiDriver) create(name string) string {
	r, err := d.CreateVolume(d.t.Context(), &spec.CreateVolumeRequest{Name: name,
		VolumeCapabilities: []*spec.VolumeCapability{d.use}, Parameters: map[string]string{"mode": "0700"}})
	must(d.t, err)
	return r.Volume.VolumeId
}

func (d *csiDriver) delete(id string) error {
	return csiErr(d.DeleteVolume(d.t.Context(), &spec.DeleteVolumeRequest{VolumeId: id}))
}

func (d *csiDriver) attach(id string) error {
	return csiErr(d.ControllerPublishVolume(d.t.Context(), &spec.ControllerPublishVolumeRequest{
		VolumeId: id, NodeId: d.node, VolumeCapability: d.use}))
}

func (d *csiDriver) detach(id, node string) error {
	return csiErr(d.ControllerUnpublishVolume(d.t.Context(), &spec.ControllerUnpublishVolumeRequest{VolumeId: id, NodeId: node}))
}

func (d *csiDriver) stage(id string) error {
	return csiErr(d.NodeStageVolume(d.t.Context(), &spec.NodeStageVolumeRequest{
		VolumeId: id, StagingTargetPath: d.path("stage"), VolumeCapability: d.use}))
}

func (d *csiDriver) unstage(id string) error {
	return csiErr(d.NodeUnstageVolume(d.t.Context(), &spec.NodeUnstageVolumeRequest{VolumeId: id, StagingTargetPath: d.path("stage")}))
}

func (d *csiDriver) publish(id, pod string, readOnly bool) error {
	return csiErr(d.NodePublishVolume(d.t.Context(), &spec.NodePublishVolumeRequest{
		VolumeId: id, StagingTargetPath: d.path("stage"), TargetPath: d.path(pod), VolumeCapability: d.use, Readonly: readOnly}))
}

func (d *csiDriver) unpublish(id, pod string) error {
	return csiErr(d.NodeUnpublishVolume(d.t.Context(), &spec.NodeUnpublishVolumeRequest{VolumeId: id, TargetPath: d.path(pod)}))
}

func (d *csiDriver) awaitHealth(id, reason string) {
	testkit.Await(d.t, "the volume is reported as "+reason, func() bool {
		r, err := d.NodeGetVolumeHealth(d.t.Context(), &spec.NodeGetVolumeHealthRequest{VolumeId: id})
		must(d.t, err)
		return len(r.VolumeHealth.HealthStatuses) == 1 && r.VolumeHealth.HealthStatuses[0].Reason == reason
	})
}

func (d *csiDriver) wantMounts(want ...string) {
	d.t.Helper()
	all, err := localmount.List()
	must(d.t, err)
	var got []string
	for _, m := range all {
		if filepath.Dir(m.Point) == d.dir {
			got = append(got, filepath.Base(m.Point))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		d.t.Fatalf("mounted: %q, want %q", got, want)
	}
}

func (d *csiDriver) wantFile(name, want string) {
	d.t.Helper()
	if got, err := os.ReadFile(d.path(name)); err != nil || string(got) != want {
		d.t.Fatalf("%s holds %q (%v), want %q", name, got, err, want)
	}
}

func (d *csiDriver) wantCode(want codes.Code, err error) {
	d.t.Helper()
	if status.Code(err) != want {
		d.t.Fatalf("got %v, want the code %v", err, want)
	}
}

func TestCSISanity(t *testing.T) {
	d := startCSI(t, harness.Up(t, harness.Secure()), "node1")
	must(t, os.WriteFile(d.path("mutable.yaml"), []byte(`{maxFiles: "100000", maxOpsPerSecond: "5000", stripeCount: "2"}`), 0o600))
	out, err := exec.CommandContext(t.Context(), harness.Need(t, "go"), "tool", "csi-sanity", "--ginkgo.no-color", "--ginkgo.v",
		"--csi.testvolumemutableparameters", d.path("mutable.yaml"),
		"--csi.endpoint", d.endpoint, "--csi.mountdir", d.path("pods"), "--csi.stagingdir", d.path("stage")).CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
	if skipped := regexp.MustCompile(`(?i)(modify ?volume|GroupControllerService|VolumeGroupSnapshots) not supported`).Find(out); skipped != nil {
		t.Errorf("csi-sanity has skipped specs: %s", skipped)
	}
	d.wantMounts()
}

func TestCSISetsRateLimits(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	d := startCSI(t, c, "node1")
	must(t, csiErr(d.CreateVolume(t.Context(), &spec.CreateVolumeRequest{Name: "web", VolumeCapabilities: []*spec.VolumeCapability{d.use},
		Parameters: map[string]string{"maxBytesPerSecond": "16Mi", "maxOpsPerSecond": "700"}})))
	must(t, errors.Join(d.attach("web"), d.stage("web")))
	says(t, c, []string{"volume web", "of 16 MiB", "of 700"}, "rate", "ls")
	saysEventually(t, c, []string{`"clients": 1`}, "rate", "ls", "--json")
	must(t, d.unstage("web"))
}

func TestCSIVolumesUseTheNodesDiskCache(t *testing.T) {
	d := startCSI(t, harness.Up(t), "node1")
	id := d.create("data")
	must(t, errors.Join(d.attach(id), d.stage(id), writeSynced(d.path("stage/f"), treeFile(1))))
	testkit.Await(t, "an entry in the cache", func() bool {
		return sh(t, d.dir, "dd if=stage/f iflag=nocache count=0 status=none; cat stage/f >/dev/null; find cache -mindepth 3") != ""
	})
	must(t, d.unstage(id))
}

func TestCSIFencesANodeBeforeItsVolumeMoves(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--session-validity", "6s"))
	a, b := startCSI(t, c, "a"), startCSI(t, c, "b")
	id := a.create("db")
	must(t, errors.Join(a.attach(id), a.stage(id), a.publish(id, "pod", false)))
	held, err := os.Create(a.path("pod/f"))
	must(t, err)
	must(t, errors.Join(csiErr(held.WriteString("first")), held.Sync()))

	b.wantCode(codes.FailedPrecondition, b.attach(id))
	b.wantCode(codes.FailedPrecondition, b.delete(id))
	b.use.AccessMode.Mode = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	b.wantCode(codes.FailedPrecondition, b.attach(id))
	must(t, b.detach(id, "a"))
	a.awaitHealth(id, "Fenced")
	a.wantCode(codes.FailedPrecondition, a.stage(id))
	must(t, errors.Join(b.attach(id), b.stage(id)))
	if errors.Join(csiErr(held.WriteString("late")), held.Sync(), held.Close()) == nil {
		t.Error("the fenced node can still write")
	}
	b.wantFile("stage/f", "first")

	// The volume moves back with data that nobody synced, and replaces the fenced mount.
	must(t, os.WriteFile(b.path("stage/f"), []byte("second"), 0o644))
	must(t, errors.Join(b.unstage(id), b.detach(id, "b"), a.attach(id), a.stage(id), a.publish(id, "pod", false)))
	a.wantFile("pod/f", "second")
	must(t, errors.Join(a.unpublish(id, "pod"), a.unstage(id), a.detach(id, "")))

	// A node that has staged it without an attachment is fenced too.
	must(t, errors.Join(b.stage(id), a.attach(id)))
	b.awaitHealth(id, "Fenced")
	must(t, errors.Join(b.unstage(id), a.detach(id, "a"), a.delete(id)))
}

func TestCSIRepeatsCallsAfterACrash(t *testing.T) {
	d := startCSI(t, harness.Up(t, harness.Args("--session-validity", "6s")), "node1")
	id := d.create("data")
	must(t, d.attach(id))

	// The driver dies at about the time that it starts the mount command.
	done := make(chan error, 1)
	go func() { done <- d.stage(id) }()
	testkit.Await(t, "the mount command", func() bool {
		return len(done) > 0 || csiErr(os.Stat(d.path("sock.state/volumes/data/mount.log"))) == nil
	})
	d.kill()
	t.Log("the first call ended with:", <-done)
	d.start()
	must(t, errors.Join(d.stage(id), d.publish(id, "read only", true), d.publish(id, "rw", false)))

	// This is what a crash between the bind mount and its remount leaves.
	must(t, syscall.Mount("", d.path("read only"), "", syscall.MS_BIND|syscall.MS_REMOUNT, ""))
	d.kill()
	must(t, os.WriteFile(d.path("rw/f"), []byte("no driver"), 0o644))
	d.start()
	must(t, d.publish(id, "read only", true))
	if err := os.Remove(d.path("read only/f")); !errors.Is(err, syscall.EROFS) {
		t.Errorf("removing a file of a read-only target: %v", err)
	}
	d.wantCode(codes.AlreadyExists, d.publish(id, "read only", false))
	d.wantCode(codes.AlreadyExists, d.stage(d.create("other")))
	d.wantCode(codes.FailedPrecondition, d.unstage(id))
	d.wantMounts("read only", "rw", "stage")

	// A mount that is gone for good is started again for the next pod.
	must(t, errors.Join(csiErr(localmount.Sync(t.Context(), d.path("rw"))), localmount.Unmount(d.path("rw"), localmount.Force)))
	d.awaitHealth(id, "MountFailed")
	must(t, d.publish(id, "rw", false))
	d.wantFile("rw/f", "no driver")
	for range 2 {
		must(t, errors.Join(d.unpublish(id, "rw"), d.unpublish(id, "read only"), d.unstage(id), d.detach(id, d.node), d.delete(id)))
	}
	d.wantMounts()
}

func TestCSINamesAndGroups(t *testing.T) {
	c := harness.Up(t)
	d := startCSI(t, c, "node1")
	var ids, listed []string
	for _, name := range []string{"..", "../up", "/", "a/../../b", strings.Repeat("ü", 64)} {
		ids = append(ids, d.create(name))
		must(t, d.delete(name))
		d.wantCode(codes.NotFound, d.stage(name))
	}
	for page := (&spec.ListVolumesRequest{MaxEntries: 2}); page.StartingToken != "" || listed == nil; {
		r, err := d.ListVolumes(t.Context(), page)
		must(t, err)
		for _, e := range r.Entries {
			listed = append(listed, e.Volume.VolumeId)
		}
		page.StartingToken = r.NextToken
	}
	slices.Sort(ids)
	if !slices.Equal(listed, ids) {
		t.Errorf("listed %q, want %q", listed, ids)
	}

	id := ids[0]
	d.use.GetMount().VolumeMountGroup = "2000"
	must(t, errors.Join(d.stage(id), os.Mkdir(d.path("stage/old"), 0o700), d.publish(id, "pod", false), os.Mkdir(d.path("pod/new"), 0o700)))
	for name, want := range map[string]string{"pod": "2000 2770", "pod/old": "0 700", "pod/new": "2000 2700"} {
		var st syscall.Stat_t
		must(t, syscall.Stat(d.path(name), &st))
		if got := fmt.Sprintf("%d %o", st.Gid, st.Mode&0o7777); got != want {
			t.Errorf("%s has group and mode %s, want %s", name, got, want)
		}
	}

	// The mounts go even if their record is lost.
	must(t, errors.Join(os.RemoveAll(d.path("sock.state")), d.unpublish(id, "pod"), d.unstage(id)))
	d.wantMounts()
}
