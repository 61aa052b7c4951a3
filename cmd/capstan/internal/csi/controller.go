package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
	"github.com/capstan-fs/capstan/internal/app/volume"
)

// controller manages volumes and decides which nodes may use them.
type controller struct {
	spec.UnimplementedControllerServer
	volumes  *volume.Manager
	registry *attach.Registry
	seal     *sealer // nil: nodes fetch their keys themselves
	ownNode  string  // served by this process
	locks    volumeLocks
}

func (c *controller) ControllerGetCapabilities(context.Context, *spec.ControllerGetCapabilitiesRequest) (*spec.ControllerGetCapabilitiesResponse, error) {
	reply := &spec.ControllerGetCapabilitiesResponse{}
	for _, rpc := range []spec.ControllerServiceCapability_RPC_Type{
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		spec.ControllerServiceCapability_RPC_LIST_VOLUMES,
		spec.ControllerServiceCapability_RPC_GET_VOLUME,
		spec.ControllerServiceCapability_RPC_GET_CAPACITY,
		spec.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		spec.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
		spec.ControllerServiceCapability_RPC_CLONE_VOLUME,
		spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
		spec.ControllerServiceCapability_RPC_MODIFY_VOLUME,
	} {
		reply.Capabilities = append(reply.Capabilities, &spec.ControllerServiceCapability{
			Type: &spec.ControllerServiceCapability_Rpc{Rpc: &spec.ControllerServiceCapability_RPC{Type: rpc}},
		})
	}
	return reply, nil
}

func describe(v volume.Info) *spec.Volume {
	return &spec.Volume{VolumeId: v.Name, CapacityBytes: int64(v.Size)}
}

func parseCreate(req *spec.CreateVolumeRequest) (volume.Spec, error) {
	want, err := parseParameters(req.Parameters, req.MutableParameters)
	switch err = cmp.Or(required("volume name", req.Name), checkCapabilities(req.VolumeCapabilities), err); {
	case err != nil:
		return want, err
	case len(req.VolumeCapabilities) == 0:
		return want, errNoCapabilities
	}
	if want.Source, err = parseSource(req.VolumeContentSource); err != nil {
		return want, err
	}
	want.Name, want.ReadOnly = volumeID(req.Name), onlyRead(req.VolumeCapabilities)
	want.Size, err = chooseSize(req.CapacityRange)
	return want, err
}

func (c *controller) CreateVolume(ctx context.Context, req *spec.CreateVolumeRequest) (*spec.CreateVolumeResponse, error) {
	want, err := parseCreate(req)
	if err != nil {
		return nil, err
	}
	unlock, err := c.locks.lock(ctx, want.Name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	v, err := c.volumes.Create(ctx, want)
	switch {
	case err != nil && (!errors.Is(err, volume.ErrExists) || v.Size == 0):
		return nil, err
	case v.Adopted: // it reads a snapshot, and has no size of its own
	case !want.AcceptsLayout(v):
		return nil, status.Errorf(codes.AlreadyExists, "volume %s exists with another layout", v.Name)
	case !fits(v.Size, req.CapacityRange):
		return nil, status.Errorf(codes.AlreadyExists, "volume %s exists with a size of %d bytes", v.Name, v.Size)
	case !want.AcceptsFileLimit(v):
		return nil, status.Errorf(codes.AlreadyExists, "volume %s exists with maxFiles %d", v.Name, v.MaxFiles)
	}
	if err := c.volumes.LimitRates(ctx, want); err != nil {
		return nil, err
	}
	if claim := claimOf(req); claim.Name != "" {
		if err := c.registry.RecordClaim(ctx, v.Name, claim); err != nil {
			return nil, err
		}
	}
	made := describe(v)
	made.ContentSource = req.VolumeContentSource
	return &spec.CreateVolumeResponse{Volume: made}, nil
}

func (c *controller) DeleteVolume(ctx context.Context, req *spec.DeleteVolumeRequest) (*spec.DeleteVolumeResponse, error) {
	reply := &spec.DeleteVolumeResponse{}
	if err := checkID(req.VolumeId); err != nil {
		return reply, ignoreNotFound(err)
	}
	unlock, err := c.locks.lock(ctx, req.VolumeId)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := c.registry.CheckFree(ctx, req.VolumeId, ""); err != nil {
		return nil, err
	}
	if err := ignoreNotFound(c.volumes.Remove(ctx, req.VolumeId)); err != nil {
		return nil, err
	}
	return reply, nil
}

func ignoreNotFound(err error) error {
	if status.Code(withCode(err)) == codes.NotFound {
		return nil
	}
	return err
}

func (c *controller) get(ctx context.Context, id string) (volume.Info, error) {
	if err := checkID(id); err != nil {
		return volume.Info{}, err
	}
	return c.volumes.Get(ctx, id)
}

func (c *controller) ControllerGetVolume(ctx context.Context, req *spec.ControllerGetVolumeRequest) (*spec.ControllerGetVolumeResponse, error) {
	v, err := c.get(ctx, req.VolumeId)
	if err != nil {
		return nil, err
	}
	nodes, err := c.registry.Nodes(ctx, v.Name)
	return &spec.ControllerGetVolumeResponse{
		Volume: describe(v),
		Status: &spec.ControllerGetVolumeResponse_VolumeStatus{PublishedNodeIds: nodes},
	}, err
}

// ControllerExpandVolume raises the quota, which mounts follow by themselves. It never lowers it.
func (c *controller) ControllerExpandVolume(ctx context.Context, req *spec.ControllerExpandVolumeRequest) (*spec.ControllerExpandVolumeResponse, error) {
	if req.CapacityRange.GetRequiredBytes() == 0 && req.CapacityRange.GetLimitBytes() == 0 {
		return nil, invalid("the new size is missing")
	}
	size, err := chooseSize(req.CapacityRange)
	if err != nil {
		return nil, err
	}
	unlock, err := c.locks.lock(ctx, req.VolumeId)
	if err != nil {
		return nil, err
	}
	defer unlock()
	v, err := c.get(ctx, req.VolumeId)
	switch {
	case err == nil && v.Adopted:
		err = fmt.Errorf("expand volume %s: it %w", v.Name, volume.ErrAdopted)
	case err != nil || fits(v.Size, req.CapacityRange):
	case v.Size > size:
		err = status.Errorf(codes.OutOfRange, "volume %s has %d bytes and cannot shrink", v.Name, v.Size)
	default:
		v, err = c.volumes.Resize(ctx, v.Name, size, nil)
	}
	return &spec.ControllerExpandVolumeResponse{CapacityBytes: int64(v.Size)}, err
}

// ControllerModifyVolume changes what its parameters name, and leaves the rest.
func (c *controller) ControllerModifyVolume(ctx context.Context, req *spec.ControllerModifyVolumeRequest) (*spec.ControllerModifyVolumeResponse, error) {
	want, err := parseParameters(nil, req.MutableParameters)
	if err = cmp.Or(checkID(req.VolumeId), err); err != nil {
		return nil, err
	}
	unlock, err := c.locks.lock(ctx, req.VolumeId)
	if err != nil {
		return nil, err
	}
	defer unlock()
	want.Name = req.VolumeId
	return &spec.ControllerModifyVolumeResponse{}, c.volumes.Modify(ctx, want)
}

func (c *controller) ValidateVolumeCapabilities(ctx context.Context, req *spec.ValidateVolumeCapabilitiesRequest) (*spec.ValidateVolumeCapabilitiesResponse, error) {
	if len(req.VolumeCapabilities) == 0 {
		return nil, errNoCapabilities
	}
	if _, err := c.get(ctx, req.VolumeId); err != nil {
		return nil, err
	}
	_, err := parseParameters(req.Parameters, req.MutableParameters)
	if err = cmp.Or(checkCapabilities(req.VolumeCapabilities), err); err != nil {
		return &spec.ValidateVolumeCapabilitiesResponse{Message: status.Convert(err).Message()}, nil
	}
	return &spec.ValidateVolumeCapabilitiesResponse{Confirmed: &spec.ValidateVolumeCapabilitiesResponse_Confirmed{
		VolumeContext: req.VolumeContext, VolumeCapabilities: req.VolumeCapabilities, Parameters: req.Parameters,
		MutableParameters: req.MutableParameters,
	}}, nil
}

// page cuts one out of a sorted list. It goes by name, so a token stays valid while entries come and go.
func page[T any](all []T, name func(T) string, token string, limit int32) (_ []T, next string, _ error) {
	from, ok := strings.CutPrefix(token, tokenPrefix)
	if !ok && from != "" {
		return nil, "", status.Errorf(codes.Aborted, "starting token %q did not come from a listing", from)
	}
	if limit < 0 {
		return nil, "", invalid("max_entries is negative")
	}
	all = slices.DeleteFunc(all, func(v T) bool { return name(v) < from })
	if n := pageSize(limit); len(all) > n {
		return all[:n], tokenPrefix + name(all[n]), nil
	}
	return all, "", nil
}

func (c *controller) ListVolumes(ctx context.Context, req *spec.ListVolumesRequest) (*spec.ListVolumesResponse, error) {
	reply := &spec.ListVolumesResponse{}
	all, err := c.volumes.List(ctx)
	if err == nil {
		all, reply.NextToken, err = page(all, func(v volume.Info) string { return v.Name }, req.StartingToken, req.MaxEntries)
	}
	if err != nil {
		return nil, err
	}
	for _, v := range all {
		reply.Entries = append(reply.Entries, &spec.ListVolumesResponse_Entry{Volume: describe(v)})
	}
	return reply, nil
}

func (c *controller) GetCapacity(ctx context.Context, req *spec.GetCapacityRequest) (*spec.GetCapacityResponse, error) {
	want, err := parseParameters(req.Parameters, nil)
	if err != nil {
		return nil, err
	}
	for _, vc := range req.VolumeCapabilities { // the provisioner gives no access mode here
		if vc.GetBlock() != nil {
			return &spec.GetCapacityResponse{}, nil
		}
	}
	var free uint64
	if want.Layout.Pool == "" {
		_, free, err = c.volumes.Capacity(ctx)
	} else {
		free, err = c.volumes.PoolCapacity(ctx, want.Layout.Pool)
	}
	return &spec.GetCapacityResponse{AvailableCapacity: int64(free)}, err
}

// tokenPrefix precedes the name at which a listing goes on.
const tokenPrefix = "from:"

func pageSize(limit int32) int {
	const maxPage = 10_000
	return min(cmp.Or(max(int(limit), 0), maxPage), maxPage)
}
