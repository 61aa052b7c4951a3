package csi

import (
	"cmp"
	"context"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/capstan-fs/capstan/internal/app/volume"
)

// groupController snapshots several volumes at one instant.
type groupController struct {
	spec.UnimplementedGroupControllerServer
	volumes *volume.Manager
}

func (g *groupController) GroupControllerGetCapabilities(context.Context, *spec.GroupControllerGetCapabilitiesRequest) (*spec.GroupControllerGetCapabilitiesResponse, error) {
	rpc := &spec.GroupControllerServiceCapability_RPC{Type: spec.GroupControllerServiceCapability_RPC_CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT}
	return &spec.GroupControllerGetCapabilitiesResponse{Capabilities: []*spec.GroupControllerServiceCapability{
		{Type: &spec.GroupControllerServiceCapability_Rpc{Rpc: rpc}},
	}}, nil
}

func describeGroup(members []volume.Snapshot) *spec.VolumeGroupSnapshot {
	group := &spec.VolumeGroupSnapshot{GroupSnapshotId: members[0].Group, CreationTime: timestamppb.New(members[0].Created), ReadyToUse: true}
	for _, s := range members {
		group.Snapshots = append(group.Snapshots, describeSnapshot(s))
	}
	return group
}

func (g *groupController) CreateVolumeGroupSnapshot(ctx context.Context, req *spec.CreateVolumeGroupSnapshotRequest) (*spec.CreateVolumeGroupSnapshotResponse, error) {
	err := cmp.Or(required("group snapshot name", req.Name), checkNoParameters("VolumeGroupSnapshotClass", req.Parameters))
	for _, id := range req.SourceVolumeIds {
		err = cmp.Or(err, checkID(id))
	}
	if err != nil {
		return nil, err
	}
	members, err := g.volumes.TakeGroup(ctx, volumeID(req.Name), req.SourceVolumeIds)
	if err != nil {
		return nil, err
	}
	return &spec.CreateVolumeGroupSnapshotResponse{GroupSnapshot: describeGroup(members)}, nil
}

// members fails if the caller lists the snapshots of a group, but lacks one.
func (g *groupController) members(ctx context.Context, id string, listed []string) ([]volume.Snapshot, error) {
	if err := required("group snapshot id", id); err != nil {
		return nil, err
	}
	members, err := g.volumes.Group(ctx, id)
	if err != nil {
		return nil, err
	}
	for _, s := range members {
		if len(listed) > 0 && !slices.Contains(listed, s.ID) {
			return nil, invalid("group snapshot %q also has the snapshot %s, which the request does not list", id, s.ID)
		}
	}
	return members, nil
}

func (g *groupController) GetVolumeGroupSnapshot(ctx context.Context, req *spec.GetVolumeGroupSnapshotRequest) (*spec.GetVolumeGroupSnapshotResponse, error) {
	members, err := g.members(ctx, req.GroupSnapshotId, req.SnapshotIds)
	switch {
	case err != nil:
		return nil, err
	case len(members) == 0:
		return nil, status.Errorf(codes.NotFound, "group snapshot %q does not exist", req.GroupSnapshotId)
	case len(members) < len(req.SnapshotIds):
		return nil, invalid("group snapshot %q has only %d of the %d listed snapshots", req.GroupSnapshotId, len(members), len(req.SnapshotIds))
	}
	return &spec.GetVolumeGroupSnapshotResponse{GroupSnapshot: describeGroup(members)}, nil
}

// DeleteVolumeGroupSnapshot deletes one member after the other. A repeated call finds the rest.
func (g *groupController) DeleteVolumeGroupSnapshot(ctx context.Context, req *spec.DeleteVolumeGroupSnapshotRequest) (*spec.DeleteVolumeGroupSnapshotResponse, error) {
	members, err := g.members(ctx, req.GroupSnapshotId, req.SnapshotIds)
	if err != nil {
		return nil, err
	}
	for _, s := range members {
		if err := g.volumes.RemoveSnapshot(ctx, s.ID); err != nil {
			return nil, err
		}
	}
	return &spec.DeleteVolumeGroupSnapshotResponse{}, nil
}
