package integration

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func (d *csiDriver) createFrom(name string, source *spec.VolumeContentSource, parameters map[string]string) error {
	return csiErr(d.CreateVolume(d.t.Context(), &spec.CreateVolumeRequest{Name: name,
		VolumeCapabilities: []*spec.VolumeCapability{d.use}, VolumeContentSource: source, Parameters: parameters}))
}

func csiVolume(id string) *spec.VolumeContentSource {
	return &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{Volume: &spec.VolumeContentSource_VolumeSource{VolumeId: id}}}
}

func csiSnapshot(id string) *spec.VolumeContentSource {
	source := &spec.VolumeContentSource_SnapshotSource{SnapshotId: id}
	return &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Snapshot{Snapshot: source}}
}

func (d *csiDriver) modify(id string, parameters map[string]string) error {
	return csiErr(d.ControllerModifyVolume(d.t.Context(), &spec.ControllerModifyVolumeRequest{VolumeId: id, MutableParameters: parameters}))
}

func TestCSILeavesAnAdoptedDirectoryAsItIs(t *testing.T) {
	c := harness.Up(t, harness.Open()) // without keys, only the driver protects it
	d, m := startCSI(t, c, "node1"), c.Mount()
	sh(t, m, "mkdir -m 755 set; echo data >set/f")
	want := fullListing(t, m+"/set")
	says(t, c, []string{"volume set stands for /set"}, "volume", "adopt", "set", "/set")
	c.Must("volume", "adopt", "frozen", "/set", "--ro")
	says(t, c, []string{"ADOPTED", "/set (read-only)"}, "volume", "ls")
	d.use.GetMount().VolumeMountGroup = "2000"

	must(t, errors.Join(d.attach("set"), d.stage("set"), d.publish("set", "pod", false)))
	d.wantFile("pod/f", "data\n")
	d.wantCode(codes.InvalidArgument, d.modify("set", map[string]string{"maxOpsPerSecond": "1"}))
	d.wantCode(codes.InvalidArgument, csiErr(d.ControllerExpandVolume(t.Context(),
		&spec.ControllerExpandVolumeRequest{VolumeId: "set", CapacityRange: &spec.CapacityRange{RequiredBytes: 1 << 30}})))
	must(t, errors.Join(d.unpublish("set", "pod"), d.unstage("set"), d.detach("set", d.node), d.delete("set"), d.delete("set")))

	must(t, errors.Join(d.attach("frozen"), d.stage("frozen"), d.publish("frozen", "pod", false)))
	if err := os.Remove(d.path("pod/f")); !errors.Is(err, syscall.EROFS) {
		t.Errorf("removing a file of a read-only volume: %v", err)
	}
	must(t, errors.Join(d.unpublish("frozen", "pod"), d.unstage("frozen")))
	wantListing(t, m+"/set", want)

	sh(t, m, "mv set old; mkdir set")
	d.wantCode(codes.FailedPrecondition, d.attach("frozen"))
	d.wantCode(codes.FailedPrecondition, d.stage("frozen"))
	says(t, c, []string{"which is not changed"}, "volume", "rm", "frozen")
	d.wantMounts()
}

func TestCSIReadsASnapshotWithoutAClone(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	d, m := startCSI(t, c, "node1"), c.Mount()
	id := d.create("data")
	sh(t, m+"/volumes/data", snapSample)
	want := fullListing(t, m+"/volumes/data")
	r, err := d.CreateSnapshot(t.Context(), &spec.CreateSnapshotRequest{Name: "s", SourceVolumeId: id})
	must(t, err)
	sh(t, m+"/volumes/data", "mkdir later")
	d.use.AccessMode.Mode = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	must(t, d.createFrom("backup", csiSnapshot(r.Snapshot.SnapshotId), map[string]string{"maxBytesPerSecond": "1Gi"}))
	says(t, c, []string{"/.snap/by-id/", r.Snapshot.SnapshotId}, "volume", "info", "backup")
	must(t, errors.Join(d.attach("backup"), d.stage("backup"), d.publish("backup", "pod", true)))
	saysEventually(t, c, []string{"volume backup", `"clients": 1`}, "rate", "ls", "--json")
	held, err := os.Open(d.path("pod/d"))
	must(t, err)

	// The pod outlasts the source, its snapshot and the mount's process.
	must(t, errors.Join(d.delete(id), csiErr(d.DeleteSnapshot(t.Context(), &spec.DeleteSnapshotRequest{SnapshotId: r.Snapshot.SnapshotId}))))
	testkit.Await(t, "the source is emptied", func() bool { return sh(t, m, "ls -A volumes/.removed.data.*") == "" })
	c.Must("mount", "--takeover", d.path("stage"))
	must(t, errors.Join(csiErr(held.ReadDir(0)), held.Close()))
	wantListing(t, d.path("pod"), want)
	must(t, errors.Join(d.unpublish("backup", "pod"), d.unstage("backup"), d.stage("backup")))
	wantListing(t, d.path("stage"), want)

	must(t, errors.Join(d.unstage("backup"), d.detach("backup", d.node), d.delete("backup")))
	testkit.Await(t, "nothing is left", func() bool { return sh(t, m, "ls -A volumes") == "" })
	awaitNoSnapshots(t, c)
}

func TestCSIChoosesAndChangesThePool(t *testing.T) {
	c := harness.Up(t)
	c.Must("pool", "create", "fast", "size=1", "pg_num=2")
	c.Must("fs", "add-data-pool", "fast")
	d, m := startCSI(t, c, "node1"), c.Mount()
	id := d.create("plain")
	sh(t, m+"/volumes/plain", `seq 50000 >f; mkdir own; setfattr -n ceph.dir.layout.stripe_count -v 2 own; seq 50000 >own/f`)
	must(t, d.modify(id, map[string]string{"pool": "fast", "objectSize": "1Mi"}))
	sh(t, m+"/volumes/plain", "seq 50000 >new")
	must(t, d.createFrom("moved", csiVolume(id), map[string]string{"pool": "fast"}))

	const layouts = `for f in f own/f new; do seq 50000 | cmp - $f; getfattr --only-values -n ceph.file.layout $f | cut -d" " -f3,4; done`
	for dir, want := range map[string]string{
		"plain": "object_size=4194304 pool=data object_size=4194304 pool=data object_size=1048576 pool=fast",
		"moved": "object_size=4194304 pool=fast object_size=4194304 pool=fast object_size=1048576 pool=fast",
	} {
		if got := strings.Join(strings.Fields(sh(t, m+"/volumes/"+dir, layouts)), " "); got != want {
			t.Errorf("the files of %s have %q, want %q", dir, got, want)
		}
	}
	d.wantCode(codes.AlreadyExists, d.createFrom("moved", csiVolume(id), map[string]string{"pool": "data"}))
	d.wantCode(codes.InvalidArgument, d.createFrom("typo", nil, map[string]string{"pool": "fats"}))
	d.wantCode(codes.InvalidArgument, csiErr(d.GetCapacity(t.Context(), &spec.GetCapacityRequest{Parameters: map[string]string{"pool": "fats"}})))
	testkit.Await(t, "one replica has more room than the default pool", func() bool {
		fast, fastErr := d.GetCapacity(t.Context(), &spec.GetCapacityRequest{Parameters: map[string]string{"pool": "fast"}})
		plain, plainErr := d.GetCapacity(t.Context(), &spec.GetCapacityRequest{})
		must(t, errors.Join(fastErr, plainErr))
		return fast.AvailableCapacity > plain.AvailableCapacity*5/4
	})
	says(t, c, []string{"volume striped"}, "volume", "create", "striped", "--size", "1GiB", "--pool", "fast", "--stripe-unit", "1MiB", "--stripe-count", "4")
	says(t, c, []string{"pool fast", "4 stripes of 1"}, "volume", "info", "striped")
}

func TestCSIDiscardsTheCloneOfAKilledController(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	d, m := startCSI(t, c, "node1"), c.Mount()
	id := d.create("data")
	sh(t, m+"/volumes/data", "seq 2000 | xargs touch")
	d.kill()
	d.conf = d.path("slow.conf")
	c.Must("auth", "create", "slow", "--role", "admin", "--out", d.conf)
	c.Must("rate", "set", "key", "slow", "--ops", "20")
	d.start()
	ended := make(chan error, 1)
	go func() { ended <- d.createFrom("copy", csiVolume(id), nil) }()
	const left = "ls -A volumes volumes/data/.snap | grep clone || true"
	testkit.Await(t, "the clone has its directory and snapshot", func() bool { return len(strings.Fields(sh(t, m, left))) == 2 })

	// Another replica leaves a running clone alone.
	other := startCSI(t, c, "node2")
	other.wantCode(codes.Aborted, other.createFrom("copy", csiVolume(id), nil))
	d.kill()
	if err := <-ended; err == nil {
		t.Fatal("the clone has ended too soon")
	}
	d.conf = c.Conf()
	d.start()
	testkit.Await(t, "both are gone", func() bool { return sh(t, m, left) == "" })
}

// releasesWithoutAdoption have volumes, but no adopted ones.
var releasesWithoutAdoption = []string{"0.2.0", "0.3.0"}

func TestOlderReleaseLeavesAnAdoptedVolumeAlone(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	m := c.Mount()
	sh(t, m, "mkdir set; echo data >set/f")
	c.Must("volume", "adopt", "set", "/set")
	for _, release := range releasesWithoutAdoption {
		for _, verb := range []string{"rm set", "create set --size 1GiB", "resize set --size 1GiB", "key set --out -"} {
			out := sh(t, m, `! "$1" volume `+verb+` --conf "$2"`, harness.BinaryOf(t, release), c.Conf())
			if !strings.Contains(out, "does not exist") && !strings.Contains(out, "is not a directory") {
				t.Errorf("volume %s of %s says %q", verb, release, out)
			}
		}
	}
	says(t, c, []string{"mon_addrs"}, "volume", "key", "set", "--out", "-")
	sh(t, m, "grep -q data set/f")
}

func TestClaimsOnAnOlderCluster(t *testing.T) {
	for _, release := range releasesWithoutAdoption {
		t.Run(release, func(t *testing.T) {
			c := harness.Up(t, harness.WithBinary(harness.BinaryOf(t, release)))
			c.UseBinary(harness.Binary(t))
			d, m := startCSI(t, c, "node1"), c.Mount()
			sh(t, m, "mkdir set other; echo data >set/f")
			c.Must("volume", "adopt", "set", "/set")
			must(t, errors.Join(d.attach("set"), d.stage("set")))
			d.wantFile("stage/f", "data\n")
			must(t, errors.Join(d.unstage("set"), d.createFrom("data", nil, map[string]string{"stripeCount": "2"})))
			if release == "0.2.0" { // it has no snapshots
				return
			}
			refuses(t, c, []string{"no snapshot was taken", "version 0.4.0"}, "snap", "create", "s", m+"/set", m+"/other")
			c.Must("snap", "create", "s", m+"/set")
			refuses(t, c, []string{"version 0.4.0"}, "volume", "adopt", "old", "/set/.snap/s")
			r, err := d.CreateSnapshot(t.Context(), &spec.CreateSnapshotRequest{Name: "s", SourceVolumeId: "data"})
			must(t, err)
			d.use.AccessMode.Mode = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
			must(t, d.createFrom("backup", csiSnapshot(r.Snapshot.SnapshotId), nil))
			sh(t, m, "test -d volumes/backup") // a clone
		})
	}
}

func TestCSIRestoresMoreFilesThanTheDefaultLimit(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "1"))
	d, m := startCSI(t, c, "node1"), c.Mount()
	c.Must("volume", "create", "many", "--size", "1MiB", "--max-files", "17000")
	sh(t, m+"/volumes/many", "seq 16500 | xargs touch")
	r, err := d.CreateSnapshot(t.Context(), &spec.CreateSnapshotRequest{Name: "s", SourceVolumeId: "many"})
	must(t, err)
	for range 2 {
		must(t, csiErr(d.CreateVolume(t.Context(), &spec.CreateVolumeRequest{Name: "restored", VolumeCapabilities: []*spec.VolumeCapability{d.use},
			CapacityRange: &spec.CapacityRange{RequiredBytes: r.Snapshot.SizeBytes}, VolumeContentSource: csiSnapshot(r.Snapshot.SnapshotId)})))
	}
	says(t, c, []string{"16501/17000"}, "volume", "info", "restored")
}
