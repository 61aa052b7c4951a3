package csi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/volume"
)

// claimOf returns the claim that the provisioner names with --extra-create-metadata. Its name may be empty.
func claimOf(req *spec.CreateVolumeRequest) attach.Claim {
	claim := attach.Claim{Namespace: req.Parameters[kubernetesPrefix+"pvc/namespace"], Name: req.Parameters[kubernetesPrefix+"pvc/name"]}
	for _, vc := range req.VolumeCapabilities {
		if mode := accessModes[vc.GetAccessMode().GetMode()].name(); !slices.Contains(claim.AccessModes, mode) {
			claim.AccessModes = append(claim.AccessModes, mode)
		}
	}
	return claim
}

// name is that of the access mode in Kubernetes.
func (s sharing) name() string {
	switch {
	case s.readOnly:
		return "ReadOnlyMany"
	case s.onePod:
		return "ReadWriteOncePod"
	case s.oneNode:
		return "ReadWriteOnce"
	}
	return "ReadWriteMany"
}

// PersistentVolume is the Kubernetes object of a volume.
type PersistentVolume struct {
	APIVersion string     `json:"apiVersion"`
	Kind       string     `json:"kind"`
	Metadata   objectName `json:"metadata"`
	Spec       volumeSpec `json:"spec"`
}

type objectName struct {
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

type volumeSpec struct {
	AccessModes   []string          `json:"accessModes"`
	Capacity      map[string]string `json:"capacity"`
	ClaimRef      *objectName       `json:"claimRef,omitempty"`
	StorageClass  string            `json:"storageClassName"`
	ReclaimPolicy string            `json:"persistentVolumeReclaimPolicy"`
	CSI           csiSource         `json:"csi"`
}

type csiSource struct {
	Driver string `json:"driver"`
	Handle string `json:"volumeHandle"`
}

// PersistentVolumes describes all volumes for a Kubernetes cluster that does not know them. Each is reserved
// for its claim, and is kept when that is deleted. A volume without a recorded claim is reserved for one
// that does not exist, or any claim of its size could take it.
func PersistentVolumes(ctx context.Context, env *connect.Env, volumes []volume.Info, driver, class string) ([]PersistentVolume, error) {
	claims, err := attach.New(env).Claims(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the claims: %w", err)
	}
	all := make([]PersistentVolume, 0, len(volumes))
	for _, v := range volumes {
		claim, claimed := claims[v.Name]
		s := volumeSpec{AccessModes: claim.AccessModes, ReclaimPolicy: "Retain", CSI: csiSource{driver, v.Name},
			Capacity: map[string]string{"storage": capacityOf(v)}}
		if claimed {
			s.ClaimRef = &objectName{claim.Namespace, claim.Name}
			s.StorageClass = class
		} else {
			s.AccessModes = []string{sharing{readOnly: v.ReadOnly}.name()}
			s.ClaimRef = &objectName{Name: "unclaimed", Namespace: "unclaimed"}
		}
		all = append(all, PersistentVolume{"v1", "PersistentVolume", objectName{Name: objectNameOf(v.Name)}, s})
	}
	return all, nil
}

// capacityOf gives a volume without a limit one that fits any claim.
func capacityOf(v volume.Info) string {
	if v.Size == 0 {
		return "1Pi"
	}
	return strconv.FormatUint(v.Size, 10)
}

var validObjectName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`)

// objectNameOf is the volume's name, if Kubernetes allows that.
func objectNameOf(name string) string {
	if validObjectName.MatchString(name) {
		return name
	}
	return fmt.Sprintf("capstan-%.8x", sha256.Sum256([]byte(name)))
}
