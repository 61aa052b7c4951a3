package csi

import (
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestBadRequestsNameTheirCause(t *testing.T) {
	type request = *spec.CreateVolumeRequest
	param := func(key, value string) func(request) { return func(r request) { r.Parameters[key] = value } }
	option := func(o string) func(request) {
		return func(r request) { r.VolumeCapabilities[0].GetMount().MountFlags = []string{o} }
	}
	for want, spoil := range map[string]func(request){
		`parameter "disk"`:                      param("disk", "fast"),
		`pool is ""`:                            param("pool", ""),
		`stripeUnit is "4Gi"`:                   param("stripeUnit", "4Gi"),
		`stripeCount is "0"`:                    param("stripeCount", "0"),
		`VolumeAttributesClass parameter "uid"`: func(r request) { r.MutableParameters = map[string]string{"uid": "8"} },
		`Second is "fast"`:                      param("maxBytesPerSecond", "fast"),
		`Second is "-1"`:                        param("maxOpsPerSecond", "-1"),
		`maxFiles is "-1"`:                      param("maxFiles", "-1"),
		"an octal mode":                         param("mode", "0999"),
		"a numeric user id":                     param("uid", "4294967295"),
		`mount option "hard"`:                   option("hard"),
		"are reserved":                          option("ro,subdir=/other"),
		`fsType "ext4"`:                         func(r request) { r.VolumeCapabilities[0].GetMount().FsType = "ext4" },
		`fsGroup "staff"`:                       func(r request) { r.VolumeCapabilities[0].GetMount().VolumeMountGroup = "staff" },
		"access mode UNKNOWN":                   func(r request) { r.VolumeCapabilities[0].AccessMode = nil },
		"negative":                              func(r request) { r.CapacityRange = &spec.CapacityRange{RequiredBytes: -1} },
		"dataSource":                            func(r request) { r.VolumeContentSource = &spec.VolumeContentSource{} },
		"volumeMode Filesystem": func(r request) {
			r.VolumeCapabilities[0].AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		},
	} {
		r := &spec.CreateVolumeRequest{
			Name:       "v",
			Parameters: map[string]string{"csi.storage.k8s.io/pvc/name": "data", "uid": "7"},
			VolumeCapabilities: []*spec.VolumeCapability{{
				AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}},
				AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
			}},
		}
		if v, err := parseCreate(r); err != nil || v.UID != 7 || v.Size != defaultSize {
			t.Fatalf("a good request gives %+v, %v", v, err)
		}
		spoil(r)
		if _, err := parseCreate(r); status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want InvalidArgument with %q", err, want)
		}
	}
}

func TestLaterMountOptionsWinExceptOverReadOnly(t *testing.T) {
	if got := bindFlags([]string{"nosuid", "nodev", "ro", "suid", "rw", "noatime"}); got != unix.MS_NODEV|unix.MS_RDONLY {
		t.Errorf("flags %#x", got)
	}
}

func TestSealedKeyOpensOnlyWhereItWasSent(t *testing.T) {
	sealerOf := func(letter string) *sealer {
		s, err := newSealer(strings.Repeat(letter, minSealSecret))
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	sealed := sealerOf("a").seal("key", "v1", "node1")
	if got, err := sealerOf("a").open(sealed, "v1", "node1"); err != nil || got != "key" {
		t.Errorf("opened %q, %v", got, err)
	}
	for _, c := range []struct{ secret, id, node string }{{"b", "v1", "node1"}, {"a", "v2", "node1"}, {"a", "v1", "node2"}} {
		if _, err := sealerOf(c.secret).open(sealed, c.id, c.node); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
